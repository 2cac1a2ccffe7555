#!/usr/bin/env python3
"""Runs the conformance scenarios against the bindings' drivers in the build folder B; see README.md."""

import argparse
import difflib
import os
import signal
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from pathlib import Path
from typing import Callable, Dict, List, Set

sys.dont_write_bytecode = True

from capabilities import CAPABILITIES, COMPLETE, LANGUAGES, with_table  # noqa: E402
from harness import SCENARIOS, Failure, Run, Scenario, Server, expect, same  # noqa: E402

HERE = Path(__file__).resolve().parent
PAGE = HERE.parents[2] / "man/evbus_languages.7.md"
DRIVERS = Path(os.environ.get("B", "build")).resolve() / "languages"
STORE = DRIVERS.parent / "bin/redis-server"  # the store of memory://, on a socket for several processes
NEED_ACLS = ("log", "password", "reconnect")  # capabilities whose scenarios log in as a user
JOBS = 8  # scenarios mostly wait
PROGRESS = Path(os.environ.get("EVB_TEST_PROGRESS", os.devnull))  # tests/run.sh limits a check, not their sum


class Suite:
    def __init__(self, server: Server, folder: Path) -> None:
        self.server = server
        self.folder = folder
        self.results: List[bool] = []
        self.runs: List[Run] = []
        self.interrupted = False

    def interrupt(self, *_: object) -> None:
        """Handles a signal. Only the first one counts, so that the cleanup is not interrupted too."""
        if not self.interrupted:
            self.interrupted = True
            sys.exit(f"interrupted after {len(self.results)} checks")

    def check(self, name: str, test: Callable[[], None], details: Callable[[], str] = str) -> None:
        began = time.monotonic()
        try:
            test()
        except Exception as error:
            if self.interrupted:
                return
            message = str(error) if isinstance(error, Failure) else traceback.format_exc()
            print(f"FAILED: {name}: {message}\n{details()}\n", end="", flush=True)
            self.results.append(False)
        else:
            if os.environ.get("V"):
                print(f"ok: {name} ({time.monotonic() - began:.1f} s)\n", end="", flush=True)
            self.results.append(True)
        PROGRESS.write_text("")

    def run(self, program: Path, scenario: Scenario) -> None:
        run = Run(self.server, Path(tempfile.mkdtemp(prefix="run", dir=self.folder)), program, DRIVERS / "cpp/driver")
        self.runs.append(run)

        def test() -> None:
            scenario(run)
            run.finish()

        self.check(f"{program.relative_to(DRIVERS)}: {scenario.__name__}", test, run.report)
        for driver in run.drivers:
            driver.kill()

    def declared_missing(self, program: Path) -> Set[str]:
        """A driver that does not start lacks everything."""
        missing = set(CAPABILITIES)

        def declares_known_capabilities(run: Run) -> None:
            declared = set(run.subject().lines("ready")[0])
            same(declared - missing, set(), "unknown capabilities")
            missing.intersection_update(declared)

        self.run(program, declares_known_capabilities)
        return missing


def compare_table(missing: Dict[str, Set[str]], update: bool) -> None:
    page = PAGE.read_text()
    expected = with_table(page, missing)
    if update:
        PAGE.write_text(expected)
    else:
        difference = "".join(difflib.unified_diff(page.splitlines(True), expected.splitlines(True), n=0))
        expect(not difference, f"{PAGE.name} differs from the results; use --update, then make man\n{difference}")


def run_all(suite: Suite, pool: ThreadPoolExecutor, options: argparse.Namespace) -> None:
    missing: Dict[str, Set[str]] = {}
    work = []
    if options.memory:
        print(f"not run, because the store has no ACLs: {' '.join(NEED_ACLS)}")
    for language in options.languages or LANGUAGES:
        missing[language] = set(CAPABILITIES)
        for program in (DRIVERS / language / "driver", *sorted((DRIVERS / language).glob("driver-*"))):
            lacks = suite.declared_missing(program)
            for capability, scenario in SCENARIOS:
                if capability not in lacks:
                    missing[language].discard(capability)
                    if options.k in scenario.__name__ and not (options.memory and capability in NEED_ACLS):
                        work.append(pool.submit(suite.run, program, scenario))
    for job in work:
        job.result()
    for language, names in missing.items():
        if language in COMPLETE:
            suite.check(f"{language} is complete", lambda: same(sorted(names), [], "missing capabilities"))
        elif names:
            print(f"missing in {language}: {' '.join(sorted(names))}")
    if not options.languages and not options.k and all(suite.results):
        suite.check("the table", lambda: compare_table(missing, options.update))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(LANGUAGES)}; default: all")
    parser.add_argument("-k", default="", metavar="TEXT", help="only scenarios whose name contains this")
    parser.add_argument("--update", action="store_true", help=f"rewrite the table in {PAGE.name}")
    parser.add_argument("--memory", action="store_true", help="use the store of memory:// instead of Redis")
    options = parser.parse_args()
    if options.update and (options.languages or options.k):
        parser.error("--update needs all languages and scenarios")
    for file in sorted(HERE.glob("scenarios_*.py"), reverse=True):  # the slow restarts first
        import_module(file.stem)
    if not any(options.k in scenario.__name__ for _, scenario in SCENARIOS):
        parser.error(f"no scenario's name contains {options.k}")
    for name in [name for name in os.environ if name.startswith(("EVBUS_", "REDIS_"))]:
        del os.environ[name]

    with tempfile.TemporaryDirectory(prefix="evbus-") as folder, ThreadPoolExecutor(JOBS) as pool:
        suite = Suite(Server(Path(folder), str(STORE) if options.memory else "redis-server"), Path(folder))
        try:
            for number in (signal.SIGINT, signal.SIGTERM):
                signal.signal(number, suite.interrupt)
            suite.server.wait()
            run_all(suite, pool, options)
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
            for run in suite.runs:
                for driver in run.drivers:
                    driver.kill()
            suite.server.stop()
    print(f"{suite.results.count(True)} passed, {suite.results.count(False)} failed")
    return 0 if all(suite.results) else 1


if __name__ == "__main__":
    sys.exit(main())

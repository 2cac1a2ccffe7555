"""Runs cells of the matrix, each in its own process, and prints their verdicts. See README.md."""
from __future__ import annotations

import argparse
import itertools
import json
import random
import re
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from cells import Cell, pairs, parse_cell, triples
from excuses import LIST, Excuse, parse_excuses
from system import BUILD, RELEASE, spawn
from trial import Trial
from verdicts import summarize

PROGRAMS = {"current": BUILD / "chaos-process", RELEASE: BUILD / "released" / RELEASE / "chaos-process"}
CELL_SECONDS = 600  # Only for a cell in which no process ticks any more.
UNSUPPORTED = re.compile(r"status 2: .*(setting|option) .*is unknown")


def run_cell(cell: Cell, library: str, folder: Path) -> None:
    trial = Trial(cell, folder, PROGRAMS[library])
    verdicts = summarize(trial.run())
    messages = {message for process in trial.ledger.processes.values() for message in process.messages}
    (folder / "result").write_text(json.dumps({"verdicts": verdicts, "messages": sorted(messages)}, indent=1))


class Job:
    def __init__(self, cell: Cell, library: str) -> None:
        (BUILD / "matrix").mkdir(exist_ok=True)
        self.cell, self.began = cell, time.monotonic()
        self.folder = Path(tempfile.mkdtemp(prefix="_".join(cell) + "-", dir=BUILD / "matrix"))
        command = [sys.executable, "-B", __file__, "--cell", str(cell), "--with", library, "--into", str(self.folder)]
        with open(self.folder / "output", "wb") as output:
            self.child = spawn(command, Path.cwd(), output, output)

    def is_over(self) -> bool:
        return self.child.poll() is not None or time.monotonic() > self.began + CELL_SECONDS

    def result(self) -> tuple[dict[str, str], list[str]]:
        """The verdicts, and the messages that the application got."""
        self.child.kill()
        if self.child.wait() != 0:
            lines = (self.folder / "output").read_text().splitlines() or [f"stopped after {CELL_SECONDS} s"]
            return {"no verdict": f"the test itself failed: {lines[-1]}"}, []
        result = json.loads((self.folder / "result").read_text())
        return result["verdicts"], result["messages"]


class Tally:
    def __init__(self, library: str, excuses: list[Excuse], keep: bool) -> None:
        self.library, self.excuses, self.keep = library, excuses, keep
        self.cells: dict[str, list[Cell]] = {"ok": [], "excused": [], "unsupported": [], "FAIL": []}
        self.uses: Counter[str] = Counter()

    def add(self, cell: Cell, verdicts: dict[str, str], messages: list[str]) -> str:
        names = [next((excuse.name for excuse in self.excuses if excuse.excuses(cell, verdict, messages)), "")
                 for verdict in verdicts]
        state = "ok" if not verdicts else "excused" if all(names) else "FAIL"
        if self.library != "current" and UNSUPPORTED.search(verdicts.get("crashed", "")):
            state = "unsupported"
        self.uses.update(filter(None, names))
        self.cells[state].append(cell)
        return state

    def finish(self, job: Job) -> None:
        verdicts, messages = job.result()
        state = self.add(job.cell, verdicts, messages)
        print(f"{state:7} {job.cell}, {time.monotonic() - job.began:.0f} s")
        for verdict, detail in verdicts.items():
            print(f"          {verdict}: {detail}")
        if state == "FAIL":
            library = "" if self.library == "current" else f" WITH={self.library}"
            print(f"          repeat: make check-matrix CELL={job.cell}{library}")
        if state == "FAIL" or self.keep:
            print(f"          logs: {job.folder}")
        else:
            shutil.rmtree(job.folder)
        sys.stdout.flush()

    def run(self, cells: Iterable[Cell], jobs: int) -> bool:
        began, waiting = time.monotonic(), iter(cells)
        running: list[Job] = []
        while True:
            running += [Job(cell, self.library) for cell in itertools.islice(waiting, jobs - len(running))]
            if not running:
                break
            time.sleep(0.1)
            for job in [job for job in running if job.is_over()]:
                running.remove(job)
                self.finish(job)
        for excuse in self.excuses:
            covered = sum(excuse.covers(cell) for cells in self.cells.values() for cell in cells)
            if covered:
                print(f"exception '{excuse.name}' excused {self.uses[excuse.name]} of its {covered} cells")
        for cell in self.cells["FAIL"]:
            print("failed:", cell)
        passed, excused, unsupported, failed = map(len, self.cells.values())
        print(f"{passed + excused + unsupported + failed} cells in {time.monotonic() - began:.0f} s: {passed} passed,",
              f"{excused} excused, {failed} failed" + f", {unsupported} need a newer release" * bool(unsupported))
        return not failed


def choose_cells(given: list[Cell], minutes: float | None, seed: int | None) -> Iterable[Cell]:
    if minutes is None:
        return given or pairs()
    seed, end = random.randrange(10**9) if seed is None else seed, time.monotonic() + 60 * minutes
    print(f"triples for {minutes:g} minutes, SEED={seed}", flush=True)
    return itertools.takewhile(lambda _: time.monotonic() < end, triples(seed))


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--cell", nargs="+", default=[], help="these cells instead of all pairs")
    choice.add_argument("--minutes", type=float, help="triples for this long instead of all pairs")
    parser.add_argument("--seed", type=int, help="of the triples (default: a random one)")
    parser.add_argument("--jobs", type=int, default=8, help="cells that run at a time")
    parser.add_argument("--with", dest="library", choices=PROGRAMS, default="current", help="the library under test")
    parser.add_argument("--keep", action="store_true", help="also keep the logs of cells that do not fail")
    parser.add_argument("--into", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # The children die with this process.
    if arguments.jobs < 1 or (arguments.minutes is not None and not arguments.minutes > 0):
        parser.error("the jobs and the minutes must be positive")
    if arguments.seed is not None and arguments.minutes is None:
        parser.error("the pairs have no seed: add MINUTES for triples")
    try:
        given, excuses = [parse_cell(name) for name in arguments.cell], parse_excuses(LIST.read_text())
    except ValueError as error:
        parser.error(str(error))
    if arguments.into:
        run_cell(given[0], arguments.library, arguments.into)
        return True
    tally = Tally(arguments.library, excuses if arguments.library == "current" else [], arguments.keep)
    passed = tally.run(choose_cells(given, arguments.minutes, arguments.seed), arguments.jobs)
    suspects = [cell for cell in tally.cells["ok"] if any(excuse.covers(cell) for excuse in excuses)]
    if arguments.library != "current" and suspects:
        print("These cells pass with the release, so they must pass with this tree without their exceptions:")
        passed &= Tally("current", [], arguments.keep).run(suspects, arguments.jobs)
    return passed


if __name__ == "__main__":
    sys.exit(0 if main() else 1)

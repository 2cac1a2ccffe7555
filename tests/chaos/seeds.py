"""The command line of a seeded test: runs each seed in its own process, and prints the verdicts."""
from __future__ import annotations

import argparse
import itertools
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from plan import FIRST_PROXY_SEED
from system import BUILD, RELEASE, spawn

PROGRAMS = {"current": BUILD / "chaos-process", "asan": BUILD / "asan/chaos-process",
            "outrun": BUILD / "outrun_chaos-process", RELEASE: BUILD / "released" / RELEASE / "chaos-process"}
SEED_SECONDS = 1400


@dataclass
class SeededTest:
    target: str  # of make; also the folder of its logs
    topologies: tuple[str, ...]
    topology_of: Callable[[int], str]
    run_seed: Callable[[int, str, Path], bool]  # takes the library and the folder for the logs
    judge_logs: Callable[[Path], bool] | None = None


class Job:
    def __init__(self, test: SeededTest, seed: int, library: str) -> None:
        self.test = test
        (BUILD / test.target).mkdir(exist_ok=True)
        self.seed, self.library, self.deadline = seed, library, time.monotonic() + SEED_SECONDS
        self.folder = Path(tempfile.mkdtemp(prefix=f"{seed}-", dir=BUILD / test.target))
        command = [sys.executable, "-B", sys.argv[0], "--seed", str(seed), "--with", library,
                   "--into", str(self.folder)]
        with open(self.folder / "verdict", "wb") as output:
            self.child: subprocess.Popen[bytes] = spawn(command, Path.cwd(), output, output)

    def is_over(self) -> bool:
        return self.child.poll() is not None or time.monotonic() > self.deadline

    def finish(self, keep: bool) -> bool:
        if self.child.poll() is None:
            self.child.kill()
            print(f"FAIL seed {self.seed}: stopped after {SEED_SECONDS} s")
        passed = self.child.wait() == 0
        print((self.folder / "verdict").read_text(), end="")
        if passed and not keep:
            shutil.rmtree(self.folder)
        else:
            library = "" if self.library == "current" else f" WITH={self.library}"
            print(f"  repeat: make {self.test.target} SEED={self.seed}{library}")
            label = f"judge again: make {self.test.target} LOGS=" if self.test.judge_logs else "logs: "
            print(f"  {label}{self.folder}")
        sys.stdout.flush()
        return passed


def run_seeds(test: SeededTest, seeds: list[int], library: str, jobs: int, keep: bool) -> bool:
    waiting, failed = list(seeds), []
    running: list[Job] = []
    while waiting or running:
        while waiting and len(running) < jobs:
            running.append(Job(test, waiting.pop(0), library))
        time.sleep(0.2)
        for job in [job for job in running if job.is_over()]:
            running.remove(job)
            if not job.finish(keep):
                failed.append(job.seed)
    if failed:
        print("failed seeds:", *failed)
    print(f"{len(seeds) - len(failed)} passed, {len(failed)} failed")
    return not failed


def choose_seeds(test: SeededTest, given: list[int] | None, count: int | None, topology: str | None) -> list[int]:
    """Consecutive seeds take the topologies in turn."""
    if given and not count:
        if topology and any(test.topology_of(seed) != topology for seed in given):
            sys.exit("The seed determines the topology: leave out TOPOLOGY, or add SEEDS to start at this seed.")
        return given
    first = given[0] if given else random.randrange(FIRST_PROXY_SEED, 10**9, len(test.topologies))
    seeds = (seed for seed in itertools.count(first) if topology in (None, test.topology_of(seed)))
    return list(itertools.islice(seeds, count or len(test.topologies)))


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def main(test: SeededTest) -> bool:
    parser = argparse.ArgumentParser()
    parser.add_argument("--seed", type=int, nargs="+", help="these seeds; with --seeds, the first one")
    parser.add_argument("--seeds", type=positive, help="how many (default: a random one for each topology)")
    parser.add_argument("--topology", choices=test.topologies)
    parser.add_argument("--jobs", type=positive, default=3, help="seeds that run at a time")
    parser.add_argument("--with", dest="library", choices=PROGRAMS, default="current", help="the library under test")
    parser.add_argument("--keep", action="store_true", help="also keep the logs of seeds that pass")
    if test.judge_logs:
        parser.add_argument("--logs", type=Path, help="judge the logs in this folder again")
    parser.add_argument("--into", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # The children die with this process.
    if test.judge_logs and arguments.logs:
        if not (arguments.logs / "journal").exists():
            parser.error(f"{arguments.logs} has no journal: name a folder in {BUILD / test.target}")
        return test.judge_logs(arguments.logs)
    if arguments.into:
        return test.run_seed(arguments.seed[0], arguments.library, arguments.into)
    seeds = choose_seeds(test, arguments.seed, arguments.seeds, arguments.topology)
    return run_seeds(test, seeds, arguments.library, arguments.jobs, arguments.keep)

"""Runs seeds of the chaos test, each in its own process, and prints their verdicts. See README.md."""
from __future__ import annotations

import sys
from pathlib import Path

from facts import rollbacks
from logs import read_run
from plan import ALL_STARTS, TOPOLOGIES, make_plan, topology_of
from run import run_plan
from seeds import PROGRAMS, SeededTest, main
from system import RELEASE, SetupError
from verdict import describe, judge


def report(folder: Path) -> bool:
    """Judges the logs in a folder and prints the result. Returns whether all rules hold."""
    run = read_run(folder)
    verdict, plan = judge(run), (folder / "plan").read_text()
    rolled_back = sum(bool(rollbacks(run, event)) for event in run.events.values())
    seconds = run.settled - min(process.started for process in run.processes.values())
    print("FAIL" if verdict.broken else "ok  ", f"{plan.split(':')[0]}: {len(run.events)} events,",
          f"{rolled_back} rolled back, {sum(len(sub.calls) for sub in run.subs)} deliveries, {seconds:.0f} s",
          *verdict.broken)
    if verdict.broken:
        print(plan, *describe(run, verdict), sep="\n")
    return not verdict.broken


def run_seed(seed: int, library: str, folder: Path) -> bool:
    plan = make_plan(seed)
    if library == RELEASE:
        for role in plan.roles.values():
            role.released_starts = ALL_STARTS
    (folder / "plan").write_text(str(plan))
    try:
        run_plan(plan, folder, PROGRAMS[library], PROGRAMS[RELEASE])
    except (SetupError, OSError) as error:
        print(f"FAIL seed {seed}: no verdict, because the test itself failed: {error}\n{plan}")
        return False
    return report(folder)


if __name__ == "__main__":
    sys.exit(0 if main(SeededTest("chaos", TOPOLOGIES, topology_of, run_seed, report)) else 1)

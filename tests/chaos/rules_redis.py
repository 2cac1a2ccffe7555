"""Rules for what the fleet leaves in Redis, and asks of it, once the backlog has drained."""
from __future__ import annotations

from collections.abc import Iterator

from facts import Finding
from logs import Run

HEARTBEAT_COMMANDS = 40  # of one process in one partition, including those in scripts


def returns_to_idle(run: Run) -> Iterator[Finding]:
    """Once the backlog has drained, the command rate returns to that of the idle fleet before the first event."""
    # The first measurement is shorter than the longest heartbeat interval, so it may have missed all heartbeats.
    # A sharded Cluster's rate was seen to double once the fleet had used it.
    allowed = 3 * run.idle_rate + 2 * HEARTBEAT_COMMANDS * run.partition_count
    if run.final_rates and min(run.final_rates) > allowed:
        yield Finding(f"Redis still ran {min(run.final_rates)} commands a second; the idle fleet caused "
                      f"{run.idle_rate}", list(run.processes.values()))

"""Rules for what the fleet leaves in Redis, and asks of it, once the backlog has drained."""
from __future__ import annotations

import re
from collections.abc import Iterator

from facts import Finding
from logs import Key, Run

HEARTBEAT_COMMANDS = 40  # of one process in one partition, including those in scripts
UNTRIMMED_EVENTS, UNTRIMMED_BYTES = 100, 4096  # one node of a stream
CALL_EVENTS = 256  # a history with coalesced events is trimmed in whole calls of append.lua
# From lib/redis/scripts/DATA.md, without the prefix and the hash tag.
PERMANENT_KEYS = (r"group:\{\}|(group|feed|line):\{\}:.*|later:\{\}.*|dead:\{\}(:letters|:order|:state)?|"
                  r"history:\{\}:(partitions|checkpoints)")
BACKLOG_KEYS = r"(group|retry|line):\{\}:.*|later:\{\}(:order|:taken)?"


def returns_to_idle(run: Run) -> Iterator[Finding]:
    """Once the backlog has drained, the command rate returns to that of the idle fleet before the first event."""
    # The first measurement is shorter than the longest heartbeat interval, so it may have missed all heartbeats.
    # A sharded Cluster's rate was seen to double once the fleet had used it.
    allowed = 3 * run.idle_rate + 2 * HEARTBEAT_COMMANDS * run.partition_count
    if run.final_rates and min(run.final_rates) > allowed:
        yield Finding(f"Redis still ran {min(run.final_rates)} commands a second; the idle fleet caused "
                      f"{run.idle_rate}", list(run.processes.values()))


def history_excess(run: Run, key: Key) -> str:
    """The partitions share the limits. Redis trims whole nodes, and the library does not trim at every event."""
    settings = next(iter(run.processes.values())).settings
    events = int(settings.get("history.max.events", 1000000)) / run.partition_count
    size = int(settings.get("history.max.bytes", 256 << 20)) / run.partition_count
    coalesces = any(process.settings.get("publish.coalesce") == "yes" for process in run.processes.values())
    if key.length > events * 1.1 + UNTRIMMED_EVENTS + CALL_EVENTS * coalesces:
        return f"has {key.length} events; its limit is {events:.0f}"
    return f"takes {key.size} bytes; its limit is {size:.0f}" if key.size > size * 1.1 + UNTRIMMED_BYTES else ""


def excess(run: Run, key: Key) -> str:
    name = re.sub(r"\{\d+\}", "{}", key.name.removeprefix("evbus:"))
    if not key.expires and not re.fullmatch(PERMANENT_KEYS, name):
        return "never expires"
    if key.length and re.fullmatch(BACKLOG_KEYS, name):
        return f"still has {key.length} entries"
    return history_excess(run, key) if name == "history:{}" else ""


def keys_are_bounded(run: Run) -> Iterator[Finding]:
    """The history is within its limits, no settled job or published event is left behind, and keys expire."""
    for key in run.keys:
        if problem := excess(run, key):
            yield Finding(f"{key.name} {problem}", list(run.processes.values()))

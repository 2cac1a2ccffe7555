"""Runs one plan: starts everything, injects the faults, waits for the backlog, and shuts down."""
from __future__ import annotations

import time
from pathlib import Path

from faults import Injector
from fleet import Fleet
from history import History
from link import start_link
from logs import Journal, read_run
from plan import CONSUMERS, Plan
from proxy import Proxy
from servers import Cluster, Sentinel, Topology, Unsharded
from verdict import is_at_rest, is_drained

TOPOLOGY_CLASSES = {"single": Topology, "sentinel": Sentinel, "cluster": Cluster, "unsharded": Unsharded,
                    "proxy": Proxy}
# The longest legitimate silence is a group's takeover after a reconnect, or two heartbeats for a group that lags.
PATIENCE_SECONDS = 20
DEFAULT_TAKEOVER_SECONDS = 90
DRAIN_SECONDS = 900  # An ordered group waits for the default retry delay after each of a thousand failures.
ACTIVITY = (b" end ", b" report ", b" offered ")


def patience_of(plan: Plan) -> int:
    return PATIENCE_SECONDS + DEFAULT_TAKEOVER_SECONDS * ("defaults" in plan.features)


def drain(fleet: Fleet, history: History, patience: float) -> bool:
    """Waits until nothing is owed. Gives up when nothing has happened for `patience` seconds.

    Requests that have timed out are not owed, and members discard them without a log line. The wait includes them,
    because a new request would time out behind them.
    """
    deadline, activity, quiet_rounds, pause = time.monotonic() + DRAIN_SECONDS, (0, -1), 0, 0.25
    next_look = 0.0  # Judging a long run takes many seconds, so that is done less often.
    while quiet_rounds * pause < patience and time.monotonic() < deadline:
        time.sleep(pause)
        logs = [fleet.log(role) for role in fleet.children]
        requests = history.queued_requests()
        before, activity = activity, (requests, sum(log.count(word) for log in logs for word in ACTIVITY))
        quiet_rounds = quiet_rounds + 1 if activity == before else 0
        began = time.monotonic()
        if not requests and (quiet_rounds in (1, 4) or quiet_rounds % 8 == 7) and began > next_look:
            history.record_all()
            if is_drained(read_run(history.journal.folder)):
                return True
            next_look = began + 3 * (time.monotonic() - began)
    history.record_all()
    return is_drained(read_run(history.journal.folder))


def measure_idle_rate(fleet: Fleet, history: History) -> None:
    """Counts for a second in which every process runs, so a busy machine can only raise the result."""
    before = history.topology.count_commands()
    fleet.await_ticks(10)
    history.journal.write("idle_rate", history.topology.count_commands() - before)


def await_rest(fleet: Fleet, history: History) -> None:
    """Handled jobs may still await their acknowledgement or a takeover, so the first second need not be idle."""
    for _ in range(patience_of(fleet.plan)):
        began, before = time.monotonic(), history.topology.count_commands()
        time.sleep(1)
        commands = history.topology.count_commands() - before
        history.journal.write("final_rate", round(commands / (time.monotonic() - began)))
        history.record_keys()
        fleet.broadcast("groups", min(fleet.children, key=lambda role: bool(fleet.plan.roles[role].link)))
        fleet.broadcast("figures")
        if is_at_rest(read_run(history.journal.folder)):
            return


def hand_over(fleet: Fleet) -> None:
    """After a clean shutdown, a new process takes over every durable subscription and leadership."""
    fleet.close(*CONSUMERS)
    commands = sorted({command.split()[1]: command for name in CONSUMERS for command in fleet.plan.roles[name].commands
                       if " durable=" in command or " leader=" in command}.values())
    if not commands:
        return
    heir = CONSUMERS[0]
    fleet.start(heir, ["hurry"] + commands)
    fleet.send("p1", "probe")
    fleet.await_line("p1", b" done probe\n", count=2)
    probes = [line.split()[2] for line in fleet.log("p1").splitlines() if b" event order." in line][-2:]
    for command in commands:
        fleet.await_line(heir, *(b" end %s %s " % (command.split()[1].encode(), probe) for probe in probes))


def exercise(fleet: Fleet, history: History) -> None:
    journal = history.journal
    roles = sorted(fleet.plan.roles)  # consumers first
    for role in roles:
        fleet.start(role)
    for role in roles:
        fleet.await_subscriptions(role)
    measure_idle_rate(fleet, history)
    injector = Injector(fleet, history)
    for fault in fleet.plan.faults:
        injector.inject(fault)
    injector.sleep(0.5)
    fleet.flowing = False
    fleet.broadcast("pause")
    fleet.broadcast("hurry")
    journal.write("healed")
    drained = drain(fleet, history, patience_of(fleet.plan))
    journal.write("probing", "drained" if drained else "stalled")
    fleet.broadcast("probe")
    drained = drain(fleet, history, PATIENCE_SECONDS if drained else PATIENCE_SECONDS / 4)
    journal.write("settled")
    if drained:
        await_rest(fleet, history)
        hand_over(fleet)
    fleet.close(*fleet.children)


def run_plan(plan: Plan, folder: Path, current: Path, released: Path) -> None:
    journal = Journal(folder)
    if "defaults" in plan.features:
        journal.write("defaults")
    clock_steps = "server-clock" in plan.features or "downtime" in plan.features
    topology = TOPOLOGY_CLASSES[plan.topology](folder, "acl" in plan.features, clock_steps)
    fleet = Fleet(plan, journal, topology.settings, current, released)
    links = []
    try:
        topology.start()
        for link in {role.link for role in plan.roles.values() if role.link}:
            links.append(start_link(folder, link, topology.client_ports()))
        exercise(fleet, History(topology, journal))
    finally:
        for role in list(fleet.children):
            fleet.kill(role)
        topology.stop()
        for child in links:
            child.kill()
            child.wait()

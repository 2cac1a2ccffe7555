"""Shows with small synthetic logs that each rule can fail, and that each excuse is as narrow as it should be."""
from __future__ import annotations

import json
import sys
from collections import defaultdict
from datetime import datetime, timezone
from unittest.mock import Mock, call as mock_call

from faults import Injector
from history import History
from logs import parse_run
from plan import RESERVE_FLOOD, make_plan
from rules_honesty import METRICS
from servers import Sentinel
from verdict import RULES, judge

# Each line is the log's name, the time in seconds, and the rest of the line. Monotonic and Unix time are equal here.
# Publisher p.1 sends two events, which c.1 receives in a subscription of each kind. d.1 stands by.
SUBSCRIPTIONS = {"plain": "", "durable": "durable=d", "leader": "leader=l", "group": "group=g key=attr:k",
                 "claim": "claim=c"}
BASE = """
journal 0 clock 0
journal 0 partition t.a 0
journal 0 start p.1 current
journal 0 start c.1 current
journal 0 start d.1 current
c.1 0 setting redis.ping.interval 1s
d.1 0 setting redis.ping.interval 1s
p.1 2 publish p.1:1 event t.a 0 0 0
p.1 2.01 published p.1:1 3
p.1 2.02 report p.1:1 1 0 2000-1
p.1 3 publish p.1:2 event t.a 0 0 0
p.1 3.01 published p.1:2 3
p.1 3.02 report p.1:2 1 0 3000-2
journal 15 healed
journal 16 probing drained
journal 17 snapshot
journal 17.1 stored p.1:1 2000-1
journal 17.1 stored p.1:2 3000-2
journal 18 settled
""".strip().splitlines()


def call(process: str, at: float, sub: str, number: int, fence: object = "-", result: int = 0) -> list[str]:
    return [f"{process} {at} begin {sub} p.1:{number} t.a {number + 1}000-{number} {fence} 1",
            f"{process} {at + 0.1} end {sub} p.1:{number} {result}"]


def subscribe(process: str, sub: str, options: str = "", pattern: str = "t.*") -> list[str]:
    return [f"{process} 1 subscribe {sub} {pattern} 0 none - {options}".strip(), f"{process} 1.1 confirmed {sub}"]


def gap(first: float, last: float, cause: str, at: float = 6, **more: str) -> str:
    times = {key: datetime.fromtimestamp(time, timezone.utc).isoformat()
             for key, time in (("from", first), ("to", last))}
    return f"c.1 {at} system evbus.gap {json.dumps({**times, 'cause': cause, **more})}"


def gained(at: float, fence: int, change: str = "gained") -> str:
    return f"c.1 {at} system evbus.leader {json.dumps({'name': 'l', 'change': change, 'fence': fence})}"


def step(at: float, seconds: int) -> list[str]:
    return [f"journal {at} stepping", f"journal {at} stepped {seconds}"]


def killed(process: str, at: float) -> list[str]:
    return [f"journal {at} exit {process} killed"]


def closed(process: str, at: float) -> list[str]:
    return [f"{process} {at} closing", f"{process} {at + 0.1} closed 0", f"journal {at + 0.2} exit {process} 0"]


for name, options in SUBSCRIPTIONS.items():
    token = 7 if name == "leader" else "-"
    BASE += subscribe("c.1", name, options) + call("c.1", 2.1, name, 1, token) + call("c.1", 3.1, name, 2, token)
    if options:
        BASE += subscribe("d.1", name, options)
BASE[BASE.index("d.1 1.1 confirmed durable")] = "d.1 1.1 refused durable"

# An edit that begins with "-" removes the lines that contain the rest. Any other edit adds a line.
ROLLBACK = ["journal 2.5 outage", "journal 2.5 cut", "journal 3.5 kept 0 2000-1", "journal 3.6 silent",
            "journal 4 replaced kill", "journal 4.5 repaired"]
HELD_TWICE = ["-group p.1:", *call("c.1", 12, "group", 1), *call("d.1", 12.2, "group", 1),
              *call("c.1", 13, "group", 2)]
SILENTLY_LOST = ROLLBACK + ["-stored p.1:2"]
LOST = SILENTLY_LOST + [gap(2, 4, "rolled-back")]
NO_WINDOW = ["p.1 0 setting failover.window 0"]
LOSS_REPORT = ["p.1 5 log 2 p.1: Redis has lost up to 1 acknowledged event"]
TRIMMED = ["-stored p.1:1", "journal 5 trimmed 0 3000-2"]
SMALL_HISTORY = ["p.1 0 setting history.max.events 150", "p.1 0 setting history.max.bytes 65536"]
SCHEDULED = ["journal 0 partition s 0", "p.1 2 publish p.1:3 scheduled s 0 0 1000", "p.1 2 published p.1:3 2",
             "p.1 2.1 report p.1:3 1 0 -", "journal 17.1 stored p.1:3 3001-3"]
TWICE = SCHEDULED + ["journal 17.1 stored p.1:3 3002-4"]
OVERTAKING = ["p.1 2.2 publish p.1:4 scheduled s 0 0 1000", "p.1 2.2 published p.1:4 2", "p.1 2.3 report p.1:4 1 0 -",
              "journal 17.1 stored p.1:4 3201-3", "journal 17.1 stored p.1:3 3201-4"]
REQUEST = ["journal 0 partition q 0", "p.1 16.5 publish p.1:3 request q 0 0 0", "p.1 16.5 published p.1:3 0"]
DROPPING = subscribe("c.1", "small", "size=1 full=drop-oldest") + call("c.1", 3.1, "small", 2)
# The successor p.2 takes over the outbox file. Its event arrives before p.1:2, which the old master has trimmed.
OVERTAKEN = ["-plain p.1:2", "p.1 0 setting outbox.file f", *killed("p.1", 3.05), "journal 3.06 start p.2 current",
             "p.2 3.06 setting outbox.file f", "p.2 3.1 publish p.2:1 event t.a 0 0 0", "p.2 3.1 published p.2:1 3",
             "p.2 3.11 report p.2:1 1 0 3100-3", "journal 17.1 stored p.2:1 5001-3", *killed("p.2", 6),
             "journal 3.2 trimmed 0 3100-3", *call("c.1", 5, "plain", 2),
             *(f"c.1 {line}" for sub in SUBSCRIPTIONS for line in (
                 f"3.35 begin {sub} p.2:1 t.a 3100-3 {7 if sub == 'leader' else '-'} 1", f"3.4 end {sub} p.2:1 0"))]
ABSENCE = "c.1 1 log 2 the subscription to t.* is behind: it reads only the history until it has caught up"
SKIPPED = [gap(2.5, 3.1, "trimmed", at=3.3)]
# The new master has p.1:1, which the subscription has reported as trimmed, until long after the failover.
TRIMMED_LATER = ["-plain p.1:1", gap(1, 2.5, "trimmed", at=3.8), *ROLLBACK, "journal 4.6 trimmed 0 2000-1", *TRIMMED]
UNOBSERVED = TRIMMED_LATER + ["journal 3.9 unobserved", "journal 4.1 replaced stop"]
LEADER_REPEATS = ["journal 2.15 cut", "journal 3.6 silent", "journal 4 replaced kill"] + \
    closed("c.1", 8) + call("d.1", 9, "leader", 1, 8)
LOST_NAME = ["journal 1.5 cut", "journal 1.9 silent", "journal 2 replaced kill", *call("d.1", 9, "durable", 2)]
NAME_IN_USE = "c.1 3.2 log 2 c.1: t.*: durable: the name is in use by x-1, whose lease lasts another 5700 ms"
LATE_REREAD_GAP = ["journal 2.15 outage", "journal 4.5 repaired",
                   gap(-55, 10, "rolled-back", at=12, pattern="t.*").replace("c.1", "d.1", 1)]


def predecessor(first: float) -> list[str]:
    """e.1 reports a gap, and is killed before it has handled anything."""
    return ["journal 2.15 outage", "journal 4.5 repaired", "journal 0 partition s 1", "journal 0 start e.1 current",
            *subscribe("e.1", "leader", "leader=l"), *killed("e.1", 8.7),
            gap(first, 8, "rolled-back", at=8.5, pattern="t.*").replace("c.1", "e.1", 1)]


def publish(number: int, at: float, kind: str = "event", report: str = "") -> list[str]:
    """A job of type j. Redis stores it, unless there is another report."""
    position = f"{round(at * 1000)}-{number}"
    return [f"p.1 {at} publish p.1:{number} {kind} j 0 0 0", f"p.1 {at} published p.1:{number} 2",
            f"p.1 {at + 0.01} report p.1:{number} {report or '1 0 ' + position}"] + \
        [f"journal 17.1 stored p.1:{number} {position}"] * (not report)


def attempt(process: str, at: float, count: int, fate: str, number: int = 3, seconds: float = 0) -> list[str]:
    """A failure asks for a delay of two seconds."""
    return [f"{process} {at} begin jobs p.1:{number} j - - 1",
            f"{process} {at} job jobs p.1:{number} {count} {fate} {2000 * (fate == 'fail')}",
            f"{process} {at + seconds} end jobs p.1:{number} {-(fate != 'succeed')}"]


def letter(attempts: int, reason: str) -> list[str]:
    return ["journal 17.1 stored dead/j/p.1:3 9000-9", f"journal 17.1 letter dead/j/p.1:3 {attempts} {reason}"]


def operate(at: float, step: str, result: int = 1) -> list[str]:
    return [f"p.1 {at} operate j {step} 1", f"p.1 {at + 0.01} operated j {result}"]


def offer(process: str, at: float, receivers: int) -> list[str]:
    return [f"{process} {at} offer {process}:9 once:1 j", f"{process} {at + 0.01} offered {process}:9 1 {receivers}"]


# Processes that have no other subscriptions share the group j, so that they can be killed.
JOBS = ["journal 0 partition j 0", "journal 0 start w.1 current", "journal 0 start w.2 current"]
for worker in "w.1", "w.2":
    JOBS += subscribe(worker, "jobs", "group=j retries=1 key=none timeout=600ms", "j")
JOB = JOBS + publish(3, 4)
FAILED_ONCE = JOB + attempt("w.1", 5, 1, "fail")
FAILED_TWICE = FAILED_ONCE + attempt("w.2", 7, 2, "fail")
HUNG = JOB + attempt("w.1", 5, 1, "hang")
ABANDONED = JOB + attempt("w.1", 5, 1, "abandon")
TAKEN_OVER = HUNG + attempt("w.2", 5.7, 2, "abandon") + attempt("w.1", 7.5, 3, "abandon") + \
    [f"-w.2 {tenth / 10} tick" for tenth in range(59, 76)]
OUT_OF_TURN = JOB + ["journal 5.8 outage", "journal 6.2 repaired"] + attempt("w.2", 6, 2, "succeed") + \
    attempt("w.1", 6.007, 1, "succeed")
# w.2 is stopped with the old master's attempt 2, and begins it after the new master's attempt 2.
STALE = FAILED_ONCE + [f"-w.2 {tenth / 10} tick" for tenth in range(71, 100)] + attempt("w.1", 8.8, 2, "fail") + \
    attempt("w.2", 10, 2, "fail") + letter(2, "fail p.1:3 in attempt 2") + ["journal 6 outage", "journal 8 repaired"]
BACKLOG = HUNG + publish(4, 4.5)
LATE_RETRY = attempt("w.2", 9, 2, "succeed")
PAUSED = JOBS + operate(4, "pause") + publish(3, 5, "job") + operate(8, "resume")
PREFETCHED = [line + " size=1" * line.startswith("w.1 1 subscribe") for line in JOBS] + publish(3, 4, "job")
SET_BACK = ["d.1 2.5 subscribe new t.* 0 none -", "d.1 3.5 confirmed new", *step(3.4, -2),
            *call("d.1", 4, "new", 1), *call("d.1", 4.2, "new", 2)]
MODE_CHANGE = "c.1 5 system evbus.mode {}"
CONNECTS_LATE = [f"-d.1 {tenth / 10} tick" for tenth in range(35)]
STANDSTILL = [*step(3.5, -60), "d.1 5 subscribe new t.* 0 none -", "d.1 5.2 confirmed new",
              *(f"-d.1 {tenth / 10} tick" for tenth in range(52))]
PAST_EVENT = ["d.1 2.5 subscribe new t.* 0 none -", *call("d.1", 4, "new", 1), *call("d.1", 4.2, "new", 2)]
FULL = JOBS + operate(2, "limit") + publish(3, 4, "job") + attempt("w.1", 4.1, 1, "succeed", seconds=2)
REFUSED_AT_CRASH = [*publish(4, 5, "job")[:2], "p.1 0 setting outbox.file f", *killed("p.1", 5.1),
                    gap(4, 6, "dropped", pattern="j")]
OFFERED = JOBS + offer("w.1", 3, 1) + ["journal 17.1 stored once:1 3000-3", "c.1 3.1 counted once:1"]

JOB_CASES: list[tuple[str, list[str], str]] = [
    ("a retry", FAILED_ONCE + attempt("w.2", 7, 2, "succeed"), ""),
    ("an early retry", FAILED_ONCE + attempt("w.2", 6.9, 2, "succeed"), "retries-keep-their-delay"),
    ("a late retry", FAILED_ONCE + attempt("w.2", 10, 2, "succeed"), "retries-keep-their-delay"),
    ("a restart cuts a delay", FAILED_ONCE + closed("w.1", 5.1) + attempt("w.2", 6, 2, "succeed"),
     "retries-keep-their-delay"),
    ("a kill cuts a delay", FAILED_ONCE + killed("w.1", 6) + attempt("w.2", 6.5, 2, "succeed"),
     "retries-keep-their-delay"),
    ("a kill before Redis has the failure", FAILED_ONCE + killed("w.1", 5.1) + attempt("w.2", 6.5, 2, "succeed"), ""),
    ("a short outage cuts a delay", FAILED_ONCE + ["journal 4.9 outage", "journal 5.5 repaired"] +
     attempt("w.2", 6, 2, "succeed"), "retries-keep-their-delay"),
    ("a rollback cuts a delay", FAILED_ONCE + ["journal 4.9 cut", "journal 5.2 silent", "journal 5.5 replaced kill"] +
     attempt("w.2", 6, 2, "succeed"), ""),
    ("a kill loses a retry", FAILED_ONCE + killed("w.1", 6), "group-delivery"),
    ("an uncounted attempt", FAILED_ONCE + killed("w.1", 6) + attempt("w.2", 7, 1, "succeed"), "attempts-are-counted"),
    ("a restart costs an attempt", FAILED_ONCE + closed("w.1", 6) + attempt("w.2", 7, 3, "succeed"),
     "attempts-are-counted"),
    ("closing returns a job", ABANDONED + closed("w.1", 5.2) + attempt("w.2", 5.5, 1, "succeed"), ""),
    ("an uncounted timeout", ABANDONED + closed("w.1", 7) + attempt("w.2", 5.7, 1, "succeed"), "attempts-are-counted"),
    ("a retry too many", FAILED_TWICE + attempt("w.1", 9, 3, "succeed"), "attempts-are-counted"),
    ("a stopped member begins a rolled-back attempt", STALE + ["journal 6 cut", "journal 7.5 silent",
                                                               "journal 7.6 replaced kill"], ""),
    ("there was no rollback", STALE, "attempts-are-counted"),
    ("a retry too few", FAILED_ONCE + letter(1, "fail p.1:3 in attempt 1"), "attempts-are-counted"),
    ("a reason", FAILED_TWICE + letter(2, "fail p.1:3 in attempt 2"), ""),
    ("an old reason", FAILED_TWICE + letter(2, "fail p.1:3 in attempt 1"), "letters-tell-why"),
    ("a wrong count in a letter", FAILED_TWICE + letter(3, "fail p.1:3 in attempt 2"), "letters-tell-why"),
    ("a rejection", JOB + attempt("w.1", 5, 1, "reject") + letter(1, "reject p.1:3 in attempt 1"), ""),
    ("a rejected job is retried", JOB + attempt("w.1", 5, 1, "reject") + attempt("w.1", 6, 2, "succeed"),
     "letters-tell-why"),
    ("a timeout", HUNG + attempt("w.2", 5.7, 2, "abandon") + letter(2, "its handler timed out after 600 ms"), ""),
    ("a stalled member's letter", TAKEN_OVER + letter(2, "its handler timed out after 600 ms"), ""),
    ("a stalled member's wrong reason", TAKEN_OVER + letter(2, "fail p.1:3 in attempt 2"), "letters-tell-why"),
    ("a stalled member begins an earlier attempt", JOB + attempt("w.1", 6, 2, "abandon") +
     attempt("w.2", 6.1, 1, "succeed") + [f"-w.2 {tenth / 10} tick" for tenth in range(41, 61)], ""),
    ("an early timeout", HUNG + attempt("w.2", 5.2, 2, "succeed"), "hung-jobs-time-out"),
    ("a late timeout", HUNG + LATE_RETRY, "hung-jobs-time-out"),
    ("a retry behind a backlog", BACKLOG + attempt("w.1", 7.5, 1, "succeed", 4) + LATE_RETRY, ""),
    ("a retry long after a backlog", BACKLOG + attempt("w.1", 6.5, 1, "succeed", 4) + LATE_RETRY,
     "hung-jobs-time-out"),
    ("a retry behind a stalled backlog", BACKLOG + attempt("w.1", 8.5, 1, "succeed", 4) + LATE_RETRY,
     "hung-jobs-time-out"),
    ("a retry behind a job from after the timeout",
     HUNG + publish(4, 6) + attempt("w.1", 7.5, 1, "succeed", 4) + LATE_RETRY, "hung-jobs-time-out"),
    ("a retry that was returned once", HUNG + ["w.1 7.5 return jobs p.1:3"] + LATE_RETRY, ""),
    ("a retry long after its return", HUNG + ["w.1 6 return jobs p.1:3"] + LATE_RETRY, "hung-jobs-time-out"),
    ("a late retry that was returned", HUNG + ["w.1 8.5 return jobs p.1:3"] + LATE_RETRY, "hung-jobs-time-out"),
    ("a result after the timeout counts", HUNG, "group-delivery"),
    ("a pause", PAUSED + attempt("w.1", 8.1, 1, "succeed"), ""),
    ("an ignored pause", PAUSED + attempt("w.1", 6, 1, "succeed"), "pause-holds"),
    ("a missed notice", PAUSED + attempt("w.1", 6, 1, "succeed") + ["w.1 4.05 tick 4 0"], ""),
    ("a reconnect ends a pause", PAUSED + attempt("w.1", 6, 1, "succeed") + ["w.1 5.55 tick 4 0"], "pause-holds"),
    ("an ignored resume", PAUSED, "job-delivery"),
    ("a purge", PAUSED + operate(7, "purge"), ""),
    ("a purge counts too few", PAUSED + operate(7, "purge", 0), "job-delivery"),
    ("a purge removes the job of a killed member", PREFETCHED + killed("w.1", 4.5) + operate(7, "purge", 0), ""),
    ("a job of a closed member is lost", PREFETCHED + closed("w.1", 4.5) + operate(7, "purge", 0), "job-delivery"),
    ("a purge counts too many", PAUSED + operate(7, "purge", 2), "purge-removes-backlog"),
    ("a purged job arrives", PAUSED + operate(7, "purge") + attempt("w.1", 9, 1, "succeed"), "purge-removes-backlog"),
    ("a job is lost after a purge", PAUSED + operate(7, "purge") + publish(4, 9, "job"), "job-delivery"),
    ("a refusal", FULL + publish(4, 5, "job", "5 -5 -"), ""),
    ("a refusal with room", FULL + publish(4, 8, "job", "5 -5 -"), "limit-is-true"),
    ("a refused job arrives", FULL + publish(4, 5, "job", "5 -5 -") + attempt("w.1", 7, 1, "succeed", 4),
     "limit-is-true"),
    ("a gap for a reported refusal", FULL + REFUSED_AT_CRASH + ["p.1 5.01 report p.1:4 5 -5 -"], "gaps-have-a-cause"),
    ("a gap for a refusal that a successor finds", FULL + REFUSED_AT_CRASH, ""),
    ("an ignored limit", FULL + publish(4, 5, "job") + attempt("w.1", 7, 1, "succeed", 4), "limit-is-true"),
    ("a duplicate is dropped", OFFERED + offer("w.2", 4, -2), ""),
    ("a duplicate is accepted", OFFERED + offer("w.2", 4, 1), "published-once"),
    ("a duplicate is stored", OFFERED + offer("w.2", 4, -2) + ["journal 17.1 stored once:1 4000-4"], "published-once"),
    ("a duplicate is received", OFFERED + offer("w.2", 4, -2) + ["c.1 4.1 counted once:1"], "published-once"),
    ("an original is dropped", JOBS + offer("w.1", 3, -2), "published-once"),
]


def statistic(process: str, name: str, value: int, metric: int | None = None) -> list[str]:
    family, label = METRICS[name]
    return [f"{process} 19.5 statistic {name} {value}",
            f'{process} 19.5 metric evbus_{family}{{bus="b",x="{label}"}} {value if metric is None else metric}']


def outcomes(process: str, delivered: int, failed: int) -> list[str]:
    return [f"{process} 19.5 outcomes jobs {delivered} {failed}", f"{process} 19.5 statistic gaps 0"]


def figures(gauge: int | None = 0, **listed: int) -> list[str]:
    group = {"group": "g", "waiting": 0, "in_hand": 0, "retrying": 0, "dead": 0} | listed
    return [f"p.1 19 groups {json.dumps([group])}"] + [
        f'{process} 19 metric evbus_group_{name}_events{{bus="b",group="g",type="t.*"}} {gauge}'
        for process in ("c.1", "d.1") for name in ("waiting", "in_hand") if gauge is not None]


def healthy(process: str, first: int, last: int) -> list[str]:
    return [f"{process} {tenth / 10 + 0.01} tick 2 0 1" for tenth in range(first * 10, last * 10)]


def warning(text: str) -> list[str]:
    return [f"d.1 2 log 2 d.1: t.*: group g: {text}"]


BURIED = FAILED_TWICE + letter(2, "fail p.1:3 in attempt 2") + ["journal 17.1 burier dead/j/p.1:3 w.2",
                                                                "journal 19 dead j"]
REFUSED = JOB + ["journal 3.5 refusing", "journal 9 accepting"] + attempt("w.1", 9.5, 1, "succeed")
SILENT = JOB + attempt("w.1", 30, 1, "succeed") + ["-settled", "journal 31 settled"] + healthy("w.1", 20, 31)
OTHER_KEY = ["-d.1 1 subscribe group", "d.1 1 subscribe group t.* 0 none - group=g key=type"]
OVERTAKEN_JOB = OTHER_KEY + ["-group p.1:1", *call("d.1", 4, "group", 1)]
OTHER_RECLAIM = ["d.1 0 setting group.reclaim 300ms"]
TAKEN_FROM_A_LIVE_MEMBER = OTHER_RECLAIM + call("d.1", 3.15, "group", 2)

HONESTY_CASES: list[tuple[str, list[str], str]] = [
    ("true counts", statistic("c.1", "handled", 10) + statistic("c.1", "failed", 0) + statistic("c.1", "received", 2),
     ""),
    *((f"{count} {name}", statistic("c.1", name, count), "counts-are-true")
      for name, count in (("handled", 9), ("handled", 11), ("failed", 1), ("received", 1))),
    ("a job is not counted as received", FAILED_TWICE + letter(2, "fail p.1:3 in attempt 2") +
     statistic("w.1", "received", 0), "counts-are-true"),
    ("a metric differs", statistic("c.1", "handled", 10, 9), "counts-are-true"),
    ("a counted failure", BURIED + outcomes("w.1", 0, 1), ""),
    ("a failure counts as handled", BURIED + outcomes("w.1", 1, 0), "counts-are-true"),
    ("the bus counts it as handled", BURIED + statistic("w.1", "handled", 1), "counts-are-true"),
    ("an uncounted failure", BURIED + outcomes("w.1", 0, 0), "counts-are-true"),
    ("closing returns a hung job", HUNG + closed("w.1", 5.2) + attempt("w.2", 5.7, 2, "succeed") +
     outcomes("w.1", 0, 0), ""),
    ("a counted letter", BURIED + statistic("w.2", "group_dead", 1), ""),
    ("an uncounted letter", BURIED + statistic("w.2", "group_dead", 0), "counts-are-true"),
    ("an outage hides a letter", BURIED + statistic("w.2", "group_dead", 0) + ["w.2 7.15 tick 4 0"], ""),
    ("another member's letter", BURIED + statistic("w.1", "group_dead", 1), "counts-are-true"),
    ("true figures", figures(dead=1) + ["journal 19 dead g"], ""),
    ("an unlisted letter", figures() + ["journal 19 dead g"], "figures-are-true"),
    ("a listed backlog", figures(waiting=1), "figures-are-true"),
    ("a backlog in the metrics", figures(8), "figures-are-true"),
    ("a metric from a slow heartbeat", figures(8) + [f"{name} 0 setting redis.ping.interval 5s"
                                                     for name in ("c.1", "d.1")], ""),
    ("a missing metric", figures(None), "figures-are-true"),
    ("a refused member is healthy", REFUSED + healthy("w.2", 1, 9), "stalled-is-not-healthy"),
    ("it soon notices", REFUSED + healthy("w.2", 1, 6), ""),
    ("it has no backlog", JOBS + ["journal 3.5 refusing", "journal 9 accepting"] + healthy("w.2", 1, 9), ""),
    ("a short silence", JOB + attempt("w.1", 14, 1, "succeed") + healthy("w.2", 1, 19), ""),
    ("a long silence", SILENT + healthy("w.2", 1, 30), "stalled-is-not-healthy"),
    ("a stopped server", SILENT + healthy("w.2", 1, 30) + ["journal 5 outage", "journal 15 repaired"], ""),
    ("a silent change of the key", OTHER_KEY, "conflicts-are-reported"),
    ("a changed key breaks the order", OVERTAKEN_JOB + closed("d.1", 4.5), "order"),
    ("a warning about the key", OVERTAKEN_JOB + warning("the backlog was queued with key=type, so"), ""),
    ("a silent change of group.reclaim", OTHER_RECLAIM, "conflicts-are-reported"),
    ("it takes a live member's job", TAKEN_FROM_A_LIVE_MEMBER + closed("d.1", 4.5), "work-duplicates key-exclusivity"),
    ("a warning about group.reclaim", TAKEN_FROM_A_LIVE_MEMBER + warning("members reclaim events after both"), ""),
    ("a job survives days of downtime", JOB + step(5, 864000) + attempt("w.1", 6, 1, "succeed"), ""),
    ("a job does not", JOB + step(5, 864000), "group-delivery"),
]


def stages(kind: str) -> list[str]:
    """w.1 and w.2 share the stages of a chain, whose first event is p.1:3."""
    return ["journal 0 start w.1 current", "journal 0 start w.2 current", "journal 0 partition k1 1",
            "journal 0 partition k2 0", "journal 0 partition k3 1",
            *(line.replace(" event j ", " event k1 ") for line in publish(3, 2.6)),
            *(line for worker in ("w.1", "w.2") for stage in (1, 2, 3)
              for line in subscribe(worker, f"chain{stage}", f"{kind}=chain{stage}", f"k{stage}"))]


def hop(process: str, at: float, stage: int, event: str, *numbers: int) -> list[str]:
    """A successful call, with the numbers of its follow-ups."""
    lines = [f"begin chain{stage} {event} k{stage} - {7 + int(process[-1])} 1"]
    for number in numbers:
        lines += [f"publish {process}:{number} follow-up k{stage + 1} 0 0 0",
                  f"follows chain{stage} {event} {process}:{number}", f"published {process}:{number} 2"]
    return [f"{process} {at} {line}" for line in [*lines, f"end chain{stage} {event} 0"]]


FANNED_OUT = hop("w.1", 3, 1, "p.1:3", 1, 2)
ONE_BRANCH = FANNED_OUT + hop("w.2", 3.55, 2, "w.1:1", 1) + hop("w.2", 3.7, 3, "w.2:1")
OTHER_BRANCH = hop("w.2", 3.8, 2, "w.1:2", 2)
REDELIVERED = hop("w.2", 5, 1, "p.1:3", 3) + hop("w.2", 5.1, 2, "w.2:3", 4) + hop("w.2", 5.2, 3, "w.2:4")
BROKEN_CHAIN = stages("group") + ONE_BRANCH
UNDONE = BROKEN_CHAIN + ROLLBACK + ["journal 3.5 unreplicated w.1:2 3000-7"]
UNCLAIMED = stages("claim") + ONE_BRANCH + ["journal 17.1 stored w.1:2 3000-7"] + killed("w.1", 3.2)
REPEATED_STAGE = BROKEN_CHAIN + OTHER_BRANCH + hop("w.2", 4, 3, "w.2:2") + REDELIVERED
OVERFLOW = ["w.1 3.1 log 2 w.1: k1: 1 events will be redelivered, because their follow-ups overflowed the outbox"]

CHAIN_CASES: list[tuple[str, list[str], str]] = [
    *(case for kind in ("group", "claim", "durable", "leader") for case in (
        (f"a {kind} chain", stages(kind) + ONE_BRANCH + OTHER_BRANCH + hop("w.2", 4, 3, "w.2:2"), ""),
        (f"a {kind} chain misses its last stage", stages(kind) + ONE_BRANCH + OTHER_BRANCH, "chain-delivery"),
        (f"a kill loses a follow-up of a {kind}", stages(kind) + ONE_BRANCH + killed("w.1", 3.2), "chain-delivery"),
        (f"a {kind} redelivers its input", stages(kind) + ONE_BRANCH + killed("w.1", 3.2) + REDELIVERED, ""))),
    ("a chain's dead letter", BROKEN_CHAIN + ["journal 17.1 stored dead/chain2/w.1:2 9000-9"], ""),
    ("a follow-up is not resent", UNDONE, "chain-delivery"),
    ("a failover undoes a dead worker's follow-up", UNDONE + killed("w.1", 3.2), ""),
    ("the same with replicas", UNDONE + killed("w.1", 3.2) + ["w.1 0 setting publish.replicas 1"], "chain-delivery"),
    ("the old master may have stored it last", BROKEN_CHAIN + ROLLBACK + killed("w.1", 3.58), ""),
    ("the old master never had it", BROKEN_CHAIN + ROLLBACK + killed("w.1", 3.2), "chain-delivery"),
    ("a claim has a standby", UNCLAIMED, "chain-delivery"),
    ("a claim has no standby", UNCLAIMED + killed("w.2", 4), ""),
    ("a stage repeats its input", REPEATED_STAGE, "work-duplicates"),
    ("the same after an overflow", REPEATED_STAGE + OVERFLOW, ""),
    ("an overflow of other calls", REPEATED_STAGE + OVERFLOW +
     ["journal 17.1 stored w.1:1 3000-6", "journal 17.1 stored w.1:2 3000-7"], "work-duplicates"),
    ("an overflow without a redelivery", BROKEN_CHAIN + OVERFLOW, "chain-delivery"),
    ("a repeat on a congested link", REPEATED_STAGE + ["journal 17.1 stored w.1:2 3700-7"], ""),
]

SHARING = [line.replace(" none - ", " share - concurrency=1 ") for line in JOB]
LATE_START = SHARING + attempt("w.2", 9, 1, "succeed")
SHARING_CASES: list[tuple[str, list[str], str]] = [
    ("a job waits briefly", SHARING + attempt("w.2", 7, 1, "succeed"), ""),
    ("a job waits beside idle members", LATE_START, "no-idling-beside-work"),
    ("a job waits for a busy member",
     LATE_START + closed("w.1", 3) + publish(4, 4.1) + attempt("w.2", 4.2, 1, "succeed", 4, 4), ""),
    ("a job waits for a takeover", LATE_START + killed("w.1", 4.2), ""),
    ("a slow takeover", SHARING + killed("w.1", 4.2) + attempt("w.2", 14.5, 2, "succeed"), "no-idling-beside-work"),
]


def in_place(at: float, number: int, count: int, fate: str, process: str = "c.1") -> list[str]:
    begin, end = call(process, at, "held", number, result=-(fate == "fail"))
    return [begin, f"{process} {at} job held p.1:{number} {count} {fate} 0", end]


def late(*numbers: int) -> list[str]:
    """A group that starts after both events."""
    return ["c.1 5 subscribe late t.* 0 none - group=late from=all key=attr:k", "c.1 5.1 confirmed late",
            *(line for at, number in enumerate(numbers, 6) for line in call("c.1", at, "late", number))]


HELD = subscribe("c.1", "held", "durable=h retries=1") + in_place(4, 1, 1, "fail")
SECOND = in_place(6, 2, 1, "succeed")
KEYED_LEADER = subscribe("c.1", "keyed", "leader=k key=attr:k") + call("c.1", 4, "keyed", 1, 7) + \
    call("c.1", 4.05, "keyed", 2, 7)
OPTION_CASES: list[tuple[str, list[str], str]] = [
    ("a retry in place succeeds", HELD + in_place(5, 1, 2, "succeed") + SECOND, ""),
    ("the last retry in place fails", HELD + in_place(5, 1, 2, "fail") + SECOND, ""),
    ("an event is skipped before its last retry", HELD + SECOND, "durable-delivery"),
    ("an event overtakes a retry in place", HELD + SECOND + in_place(7, 1, 2, "succeed"), "order"),
    ("a retry in place is early", HELD + in_place(4.11, 1, 2, "succeed") + SECOND, "retries-in-place"),
    ("a retry in place follows the last",
     HELD + in_place(5, 1, 2, "fail") + in_place(5.5, 1, 3, "succeed") + SECOND, "retries-in-place"),
    ("a late group gets the history", late(1, 2), ""),
    ("a late group misses a stored event", late(2), "group-delivery"),
    ("a late group gets a stored event twice", late(1, 2, 2), "work-duplicates"),
    ("a fault before a late group excuses nothing", ["journal 4.5 outage", "journal 4.9 repaired", *late(1, 1, 2)],
     "work-duplicates"),
    ("a leader runs two keys at once", KEYED_LEADER + ["-publish p.1:2", "p.1 3 publish p.1:2 event t.a 1 0 0"], ""),
    ("a leader runs one key twice at once", KEYED_LEADER, "one-holder"),
    ("a late group reorders stored events", late(2, 1), "order"),
]


def unreported(result: int, message: str = "") -> list[str]:
    """An event of a type to which only its publisher subscribes, published in an outage."""
    return ["journal 0 partition u 0", "journal 4.9 outage", "journal 6 repaired", "p.1 5 publish p.1:3 event u 0 0 0",
            f"p.1 5 failed p.1:3 {message}", f"p.1 5 published p.1:3 {result}", *subscribe("p.1", "own", "", "u")]


def page(number: int, at: float, size: int = 0, kind: str = "local-follow-up") -> list[str]:
    return [f"p.1 {at} publish p.1:{number} {kind} u 0 7 0 {size}", f"p.1 {at} published p.1:{number} 1"]


def heard(number: int, at: float, seconds: float = 0) -> list[str]:
    return [f"p.1 {at} begin own p.1:{number} u - - 1", f"p.1 {at + seconds} end own p.1:{number} 0"]


def pages(count: int) -> list[str]:
    """Events of 1 MiB wait behind a stuck call."""
    return [*page(9, 4), *heard(9, 4, 3),
            *(line for number in range(10, 10 + count) for line in page(number, 4.5, 1 << 20) + heard(number, 7.5))]


DEFAULTS = ["journal 0 defaults"]
HANDLED_LOCALLY = ["p.1 5.1 begin own p.1:3 u - - 1", "p.1 5.1 end own p.1:3 0"]
IN_HISTORY = ["journal 17.1 stored p.1:3 6000-3"]
NOT_FOR_REDIS = unreported(-19, "the event was missed by Redis (the outbox is full)")
REFUSED_BY_OWN = unreported(-19, "the event was missed by the subscription to t.*, u (a full backlog)")
NOT_FOR_OWN = REFUSED_BY_OWN + pages(192)
FULL_BACKLOG = subscribe("p.1", "own", "size=1") + call("p.1", 2.1, "own", 1) + call("p.1", 3.1, "own", 2)
AGED = ["-stored p.1:1", "journal 4 snapshot", "journal 4 stored p.1:1 2000-1", "journal 4 stored p.1:2 3000-2",
        "journal 4.1 archive", "journal 5 trimmed 0 3000-2"]
FAILED = ["-durable p.1:2", *call("c.1", 3.1, "durable", 2, result=-1)]
DEFAULTS_CASES: list[tuple[str, list[str], str]] = [
    ("a good run with defaults", DEFAULTS, ""),
    ("a read event ages", DEFAULTS + AGED, ""),
    ("an unread one does", DEFAULTS + AGED + ["-durable p.1:1", gap(1, 2.5, "trimmed")], "durable-delivery"),
    ("a failed event is skipped", DEFAULTS + FAILED, "durable-delivery"),
    ("it is retried", DEFAULTS + FAILED + call("c.1", 5, "durable", 2), ""),
    ("defaults let an event expire", DEFAULTS + unreported(2) + HANDLED_LOCALLY + ["p.1 7 report p.1:3 3 -3 -"],
     "accepted-is-kept outcomes-are-reported"),
    ("defaults lose an event in a failover", DEFAULTS + LOST, "acknowledged-is-kept accepted-is-kept"),
    ("its publisher was killed", DEFAULTS + LOST + killed("p.1", 3.4), ""),
    ("it closed before the failover", DEFAULTS + LOST + closed("p.1", 3.2), ""),
    ("closing abandons an event", DEFAULTS + unreported(2) + HANDLED_LOCALLY + closed("p.1", 7) +
     ["p.1 7.05 report p.1:3 6 -7 -"], "accepted-is-kept"),
    ("a call reports a full outbox", DEFAULTS + NOT_FOR_REDIS + HANDLED_LOCALLY, ""),
    ("a local subscriber misses that event too", DEFAULTS + NOT_FOR_REDIS, "local-delivery"),
    ("Redis has it after all", NOT_FOR_REDIS + HANDLED_LOCALLY + IN_HISTORY, "partial-is-true"),
    ("a call reports a full backlog", DEFAULTS + NOT_FOR_OWN + IN_HISTORY, ""),
    ("Redis misses that event too", DEFAULTS + NOT_FOR_OWN, "accepted-is-kept"),
    ("the subscriber gets it after all", NOT_FOR_OWN + IN_HISTORY + HANDLED_LOCALLY, "partial-is-true"),
    ("a publishing thread exceeds a backlog", FULL_BACKLOG + ["p.1 19 counters own 0 2"], ""),
    ("it does by two events", FULL_BACKLOG + ["p.1 19 counters own 0 3"], "memory-is-bounded"),
    ("a call names no receiver", unreported(-19, "no room") + IN_HISTORY + HANDLED_LOCALLY, "partial-is-true"),
]


def printed(at: float, count: int, result: int) -> list[str]:
    return [f"w.1 {at} begin jobs p.1:3 j - - 1", f"w.1 {at} attempt jobs p.1:3 {count}",
            f"w.1 {at + 0.1} end jobs p.1:3 {result}"]


LISTENER = DEFAULTS + ["journal 0 partition u 0", *subscribe("p.1", "own", "size=2", "u")]
TWO_PAGES = LISTENER + page(3, 4) + page(4, 4.1)
OWN_READER = [line.replace(" u 0 none -", " u 0 none - from=all") for line in NOT_FOR_OWN]
REFUSED_JOB = [line.replace(" none - ", " print - ").removesuffix(" timeout=600ms") for line in JOB] + \
    printed(5, 1, -19)
REFUSAL = ["journal 0 partition u 0", "journal 4.9 outage", "journal 5.5 repaired",
           *(f"w.1 5.05 {line}" for line in ("publish w.1:1 follow-up u 0 0 0", "follows jobs p.1:3 w.1:1",
                                             "failed w.1:1 the event was missed by Redis", "published w.1:1 -19"))]
SLOW_CALL = LISTENER + page(3, 4) + page(4, 4.1) + ["-published p.1:4", "p.1 8 published p.1:4 1"] + heard(4, 8)
ROOM_CASES: list[tuple[str, list[str], str]] = [
    ("a listener gets its follow-ups", TWO_PAGES + heard(3, 4.2) + heard(4, 4.3), ""),
    ("it gets them out of order", TWO_PAGES + heard(4, 4.2) + heard(3, 4.3), "order"),
    ("it misses one", TWO_PAGES + heard(4, 4.2), "local-delivery"),
    ("it is stuck", TWO_PAGES + heard(3, 4.2, 5) + heard(4, 9.3), ""),
    ("it is idle in an outage", TWO_PAGES + heard(3, 4.2) + heard(4, 9.3) + ["journal 4 outage", "journal 9 repaired"],
     "local-delivery-continues"),
    ("it is idle without events", LISTENER + page(3, 4) + heard(3, 4.2) + page(4, 9) + heard(4, 9.3), ""),
    ("its process is stopped", TWO_PAGES + heard(3, 4.2) + heard(4, 9.3) +
     [f"-p.1 {tenth / 10} tick" for tenth in range(45, 90)], ""),
    ("a stored follow-up is lost", LISTENER + page(3, 4, kind="follow-up") + heard(3, 4.2), "accepted-is-kept"),
    ("a rollback takes a local event", [*subscribe("p.1", "own", "size=2"), *call("p.1", 2.1, "own", 1), *LOST,
                                        *NO_WINDOW], "local-delivery"),
    ("the reserve is full", LISTENER + pages(194) + ["p.1 19 counters own 0 194"], ""),
    ("it overflows", LISTENER + pages(220), "memory-is-bounded"),
    ("a stalled backlog uses it", subscribe("p.1", "own", "size=1") + call("p.1", 2.1, "own", 1)[:1] +
     ["p.1 3.5 end own p.1:1 0", *call("p.1", 3.6, "own", 2), "p.1 19 counters own 0 3"], ""),
    ("a call is refused beside a free reserve", REFUSED_BY_OWN + pages(170) + IN_HISTORY, "partial-is-true"),
    ("a subscription with from= is refused", OWN_READER + IN_HISTORY, ""),
    ("a call waits for a receiver that drains", SLOW_CALL + heard(3, 4, 2), ""),
    ("it waits for a stalled one", SLOW_CALL + heard(3, 4, 3.9), "publishing-never-blocks"),
    ("a refused job runs again", REFUSED_JOB + printed(6, 1, 0), ""),
    ("that uses an attempt", REFUSED_JOB + printed(6, 2, 0), "healthy-jobs-survive"),
    ("an outage may", REFUSED_JOB + printed(6, 2, 0) + ["journal 5.1 outage", "journal 5.5 repaired"], ""),
    ("its failure is not counted", REFUSED_JOB + REFUSAL + printed(6, 1, 0) + outcomes("w.1", 1, 0), ""),
    ("one without a refusal is not", REFUSED_JOB + printed(6, 1, 0) + outcomes("w.1", 1, 0), "counts-are-true"),
    ("the job is buried", REFUSED_JOB + letter(1, "no room"), "healthy-jobs-survive"),
]


def connects(process: str, *times: float) -> list[str]:
    return [f"{process} {at} log 3 {process}: degraded -> hybrid (connected)" for at in times]


def restart(how: str, kept: str, at: float = 5) -> list[str]:
    return [f"journal {at} outage", f"journal {at} cut {how}", f"journal {at + 0.1} kept 0 {kept}",
            f"journal {at + 0.2} silent", f"journal {at + 0.5} replaced kill", f"journal {at + 0.6} repaired"]


# w.1 has finished p.1:3. Redis then loses it, and p.1 resends it.
RESENT = [line for line in JOB if " stored " not in line] + ["journal 17.1 stored p.1:3 6000-3"] + \
    attempt("w.1", 4.1, 1, "succeed") + connects("w.2", 0.5, 6) + connects("w.1", 0.5)
RERUN = RESENT + attempt("w.2", 9.1, 1, "succeed")
REPEATED = RERUN + restart("snapshot", "3000-2") + connects("w.1", 7)
WITH_FOLLOW_UP = ["journal 0 partition f 0", "w.1 4.1 publish w.1:1 follow-up f 0 0 0",
                  "w.1 4.1 follows jobs p.1:3 w.1:1", "w.1 4.1 published w.1:1 2",
                  "journal 5.1 unreplicated w.1:1 4100-4"]
FOLLOWED = [line for line in REPEATED if line != "w.1 4.1 end jobs p.1:3 0"] + WITH_FOLLOW_UP + \
    ["w.1 4.2 end jobs p.1:3 0"]
OLDER_JOB = publish(4, 2.5) + attempt("w.1", 2.6, 1, "succeed", 4) + attempt("w.1", 8, 1, "succeed", 4)
NEW_MEMBER = [line for line in RESENT if not line.startswith("w.2 0.5 log")] + restart("snapshot", "3000-2") + \
    attempt("w.2", 9.1, 1, "succeed")
LOST_FOR_GOOD = DEFAULTS + [gap(0, 80, "rolled-back", at=80), "journal 85 healed", "journal 86 snapshot",
                            "journal 86 stored p.1:2 80000-1", "journal 87 settled"]
NEW_HOLDER = ["-durable p.1:1", "-durable p.1:2", "journal 2.5 start e.1 current",
              "e.1 2.55 subscribe durable t.* 0 none - durable=d", "e.1 2.6 confirmed durable",
              *call("e.1", 3.1, "durable", 2)]
DUE_AFTER_A_RESTART = restart("snapshot", "2000-1") + [
    "-stored p.1:2", "journal 0 partition s 0", "p.1 7 publish p.1:3 scheduled s 0 0 1000", "p.1 7 published p.1:3 2",
    "p.1 7.1 report p.1:3 1 0 -", "journal 17.1 stored p.1:3 10000-3"]
# Only the resent p.1:3 can restore w.1:2, because w.1 is dead.
SKIPPED_INPUT = [line.replace("partition k1 1", "partition k1 0").replace("stored p.1:3 2600-3", "stored p.1:3 5000-3")
                 for line in UNDONE] + killed("w.1", 3.2)
# c.1 closes before it has seen a new event, so its checkpoint is behind the resent p.1:2.
HANDED_OVER = ROLLBACK + ["-stored p.1:2", "journal 17.1 stored p.1:2 5000-2", *call("d.1", 9, "durable", 2)]
UNFINISHED = ["-durable p.1:1", *call("d.1", 8, "durable", 1), "-publish p.1:1", "p.1 2 publish p.1:1 event t.a 0 7 0"]
# The name r is newer than the snapshot. w.1 holds it until Redis restarts, and w.2 stands by.
NEW_NAME = ["journal 0 partition r 0", "journal 0 start w.1 current", "journal 0 start w.2 current",
            *restart("snapshot", "3000-2"), "journal 5.3 replacing", "w.1 5.01 subscribe r r 0 none - durable=r",
            "w.1 5.02 confirmed r", "w.2 5.03 subscribe r r 0 none - durable=r", "w.2 5.04 refused r"]
LOST_CHECKPOINT = gap(0, 11, "flushed", at=11, pattern="r").replace("c.1", "w.2", 1)
UNSTORED = [line.replace(" follow-up f ", " unstored-follow-up f ") for line in FOLLOWED if "unreplicated" not in line]
MAILED = [*subscribe("w.2", "mail", "group=mail", "f"), "w.2 12 begin mail w.1:1 f - - 1", "w.2 12.1 end mail w.1:1 0"]
RESENDING_CASES: list[tuple[str, list[str], str]] = [
    ("a resent job is skipped", RESENT + restart("snapshot", "3000-2") + connects("w.1", 7), ""),
    ("it runs again", REPEATED, "finished-stays-finished"),
    ("it does after an empty restart", RERUN + restart("empty", "0-0") + connects("w.1", 7),
     "finished-stays-finished"),
    ("it does after a failover", RERUN + restart("", "3000-2") + connects("w.1", 7), "finished-stays-finished"),
    ("a snapshot brings it back", JOB + attempt("w.1", 4.1, 1, "succeed") + attempt("w.2", 9.1, 1, "succeed") +
     restart("snapshot", "4000-3") + connects("w.1", 0.5, 6) + connects("w.2", 0.5, 6), ""),
    ("its worker has ended", REPEATED + killed("w.1", 5.3), ""),
    ("its worker returns late", RERUN + restart("snapshot", "3000-2") + connects("w.1", 9), ""),
    ("its worker is stopped", REPEATED + [f"-w.1 {tenth / 10} tick" for tenth in range(71, 95)], ""),
    ("its worker was stopped later", REPEATED + [f"-w.1 {tenth / 10} tick" for tenth in range(80, 95)],
     "finished-stays-finished"),
    ("another fault precedes the list", REPEATED + ["journal 7.1 outage", "journal 8 repaired"], ""),
    ("another fault meets the lookup", REPEATED + ["journal 8.9 outage", "journal 9.5 repaired"], ""),
    ("its worker has no window", REPEATED + ["w.1 0 setting failover.window 0"], ""),
    ("its worker is of the release", REPEATED + ["-start w.1", "journal 0 start w.1 released"],
     "finished-stays-finished"),
    ("its follow-up is in the window", FOLLOWED, "finished-stays-finished"),
    ("its follow-up has left the window", FOLLOWED + ["w.1 0 setting failover.window 3s"], ""),
    ("its worker resends for 14 seconds", FOLLOWED + ["journal 17.1 stored w.1:1 21000-4"], "finished-stays-finished"),
    ("its worker resends for 16 seconds", FOLLOWED + ["journal 17.1 stored w.1:1 23000-4"], ""),
    ("its follow-up is unstored", UNSTORED + MAILED, ""),
    ("a sharded pattern has received it", UNSTORED + MAILED + ["journal 0 partition s 1", gap(4, 6, "unkept")], ""),
    ("there is no sharding", UNSTORED + MAILED + [gap(4, 6, "unkept")], "gaps-have-a-cause"),
    ("that follow-up never runs", UNSTORED, "unstored-jobs-run"),
    ("a standby replaces a dead holder", NEW_NAME + ["w.2 10.4 confirmed r", LOST_CHECKPOINT], ""),
    ("it does not wait", NEW_NAME + ["w.2 6 confirmed r", LOST_CHECKPOINT], "standby-waits"),
    ("it is of the release", [line.replace("w.2 current", "w.2 released") for line in NEW_NAME] +
     ["w.2 6 confirmed r"], ""),
    ("it reports no gap", NEW_NAME + ["w.2 10.4 confirmed r"], "standby-waits"),
    ("the holder has saved a new checkpoint", NEW_NAME + ["w.2 10.4 confirmed r"] + connects("w.1", 6), ""),
    ("an older job has run", REPEATED + OLDER_JOB, "finished-stays-finished"),
    ("that job has its key", [line.replace("key=none", "key=attr:k") for line in REPEATED] + OLDER_JOB, ""),
    ("a new member has waited for Redis", NEW_MEMBER + connects("w.1", 7), "finished-stays-finished"),
    ("it has not", [line.replace("journal 0 start w.2", "journal 5.9 start w.2") for line in NEW_MEMBER] +
     connects("w.1", 7), ""),
    ("an empty restart loses an old event", LOST_FOR_GOOD + restart("empty", "0-0", 70), ""),
    ("it loses one within the window", LOST_FOR_GOOD + restart("empty", "0-0", 50),
     "acknowledged-is-kept accepted-is-kept"),
    ("a new holder starts anew after an empty restart", NEW_HOLDER + restart("empty", "0-0", 1.2), ""),
    ("it does after a snapshot", NEW_HOLDER + restart("snapshot", "0-0", 1.2), "durable-delivery"),
    ("an empty restart is reported", restart("empty", "0-0") + [gap(1, 5, "flushed")], ""),
    ("a snapshot is reported as one", restart("snapshot", "3000-2") + [gap(1, 5, "flushed")], "gaps-have-a-cause"),
    ("resending delays a scheduled event", DUE_AFTER_A_RESTART + ["journal 17.1 stored p.1:2 8000-2"], ""),
    ("it had ended", DUE_AFTER_A_RESTART + ["journal 17.1 stored p.1:2 5600-2"], "scheduled-once"),
    ("a job is skipped although its follow-up is lost", SKIPPED_INPUT, "chain-delivery"),
    ("it runs again instead", SKIPPED_INPUT + REDELIVERED, ""),
    ("a successor repeats a resent event", HANDED_OVER + closed("c.1", 7), "checkpoint-duplicates"),
    ("it does after a kill", HANDED_OVER + killed("c.1", 7), ""),
    ("an earlier event was unfinished", HANDED_OVER + closed("c.1", 7) + UNFINISHED, ""),
]

CASES: list[tuple[str, list[str], str]] = [
    *RESENDING_CASES,
    *DEFAULTS_CASES,
    *ROOM_CASES,
    *OPTION_CASES,
    *JOB_CASES,
    *HONESTY_CASES,
    *CHAIN_CASES,
    *SHARING_CASES,
    ("a good run", [], ""),
    ("a missed event", ["-plain p.1:2"], "remote-delivery"),
    ("a killed process misses the rest", ["-plain p.1:2"] + killed("c.1", 9), ""),
    ("a killed process skipped one", ["-plain p.1:1"] + killed("c.1", 9), "remote-delivery"),
    ("a gap for an event that Redis has", ["-plain p.1:2", gap(1, 4, "rolled-back")] + ROLLBACK, "remote-delivery"),
    ("a reported trim", ["-plain p.1:1", gap(1, 2.5, "trimmed")] + TRIMMED, ""),
    ("a silent trim", ["-plain p.1:1"] + TRIMMED, "remote-delivery"),
    ("a gap for another time", ["-plain p.1:1", gap(2.5, 4, "trimmed")] + TRIMMED, "remote-delivery"),
    ("a gap for another pattern", ["-plain p.1:1", gap(1, 4, "trimmed", pattern="x")] + TRIMMED, "remote-delivery"),
    ("a trimmed event is resent", ["-plain p.1:2", "-stored p.1:2", "journal 17.1 stored p.1:2 5000-2",
                                   "journal 3.2 trimmed 0 3100-3", gap(2.5, 3.1, "trimmed", at=3.3)] + ROLLBACK, ""),
    ("only the old master had trimmed an event", TRIMMED_LATER + ["journal 3.9 trimmed 0 3000-2"], ""),
    ("neither master had trimmed an event", TRIMMED_LATER, "remote-delivery"),
    ("an unobserved master may have", UNOBSERVED + ["journal 3.7 promoted"], ""),
    ("it had not resumed yet", UNOBSERVED + ["journal 3.85 promoted"], "remote-delivery"),
    ("a gap without a fault", [gap(1, 4, "trimmed")], "gaps-have-a-cause"),
    ("an absence ends with a gap", [ABSENCE, gap(1, 4, "unkept", pattern="t.*")], ""),
    ("such a gap without an absence", [gap(1, 4, "unkept", pattern="t.*")], "gaps-have-a-cause"),
    ("an absence ends with a gap of the whole bus", [ABSENCE, gap(1, 4, "unkept")], "gaps-have-a-cause"),
    ("an absence hides a trim", ["-plain p.1:1", ABSENCE, gap(1, 2.5, "unkept", pattern="t.*")] + TRIMMED,
     "remote-delivery"),
    ("closing ends a recovery", [MODE_CHANGE, gap(4, 5, "limit")] + closed("c.1", 6), ""),
    ("a recovery ends without closing", [MODE_CHANGE, gap(4, 5, "limit")], "gaps-have-a-cause"),
    ("closing reports a gap without an outage", [gap(4, 5, "limit")] + closed("c.1", 6), "gaps-have-a-cause"),
    ("a rollback within the window", LOST, "acknowledged-is-kept"),
    ("a rollback without a window", LOST + NO_WINDOW, ""),
    ("a rollback despite replicas", LOST + NO_WINDOW + ["p.1 0 setting publish.replicas 1"], "acknowledged-is-kept"),
    ("the window ends with the process", LOST + killed("p.1", 3.4), ""),
    ("the window stays in the file", LOST + killed("p.1", 3.4) + ["p.1 0 setting outbox.file f"],
     "acknowledged-is-kept"),
    ("a true report of a loss", LOST + NO_WINDOW + LOSS_REPORT, ""),
    ("a report of a loss without a failover", LOSS_REPORT, "loss-reports-are-true"),
    ("a report of a loss after a lossless failover", ROLLBACK + LOSS_REPORT, "loss-reports-are-true"),
    ("a report of another's loss", LOST + NO_WINDOW + ["d.1 5 log 2 d.1: Redis has no record of this bus's events"],
     "loss-reports-are-true"),
    ("a silent rollback", SILENTLY_LOST + NO_WINDOW, "rollbacks-are-reported"),
    ("an event missed in a silent rollback", SILENTLY_LOST + NO_WINDOW + ["-plain p.1:2"], "remote-delivery"),
    ("an event missed in a reported rollback", LOST + NO_WINDOW + ["-plain p.1:2"], ""),
    ("a loss in the release", LOST + ["-start p.1", "journal 0 start p.1 released"], "acknowledged-is-kept"),
    ("a missed local event", subscribe("p.1", "local") + call("p.1", 2.1, "local", 1), "local-delivery"),
    ("a duplicate", call("c.1", 5, "plain", 2), "no-duplicates"),
    ("a late event", ["-plain p.1:1"] + call("c.1", 5, "plain", 1), "order"),
    ("a failover restores a predecessor's trimmed event", OVERTAKEN + SKIPPED + ROLLBACK, ""),
    ("a predecessor's late event without a failover", OVERTAKEN + SKIPPED, "order"),
    ("a predecessor's late event without a gap", OVERTAKEN + ROLLBACK, "order"),
    ("a predecessor's late event outside the gap", OVERTAKEN + ROLLBACK + [gap(1, 2, "trimmed", at=3.3)], "order"),
    ("a failover restores a publisher's own trimmed event", ["-plain p.1:1", *call("c.1", 5, "plain", 1), *ROLLBACK,
     "journal 2.8 trimmed 0 3000-2", gap(1, 2.5, "trimmed", at=3)], "order"),
    ("a past event", ["c.1 2.5 subscribe new t.* 0 none -", "c.1 3.5 confirmed new"] + call("c.1", 4, "new", 1),
     "nothing-from-before"),
    ("a step back after the first connection", SET_BACK, "nothing-from-before"),
    ("a step back before it", SET_BACK + CONNECTS_LATE, ""),
    ("a first connection while positions stand still", STANDSTILL + call("d.1", 6, "new", 2), ""),
    ("it gets events from long before", STANDSTILL + call("d.1", 5.8, "new", 1) + call("d.1", 6, "new", 2),
     "nothing-from-before"),
    ("the clock has caught up", STANDSTILL + step(4, 60) + call("d.1", 6, "new", 2), "nothing-from-before"),
    ("a slow first barrier", PAST_EVENT + CONNECTS_LATE + ["d.1 3 confirmed new"], ""),
    ("a quick first barrier", PAST_EVENT + CONNECTS_LATE + ["d.1 3.4 confirmed new"], "nothing-from-before"),
    ("a second entry", ["journal 17.1 stored p.1:2 3001-3"], "stored-once"),
    ("a second report", ["p.1 4 report p.1:2 1 0 -"], "outcomes-are-reported"),
    ("a drop from a roomy outbox", ["-report p.1:2", "p.1 4 report p.1:2 4 -5 -"], "outcomes-are-reported"),
    ("no report", ["-report p.1:2"], "progress"),
    ("no reconnect", ["d.1 17.95 tick 4 0"], "progress"),
    ("a stalled backlog", ["-probing", "journal 16 probing stalled"], "drains-when-idle"),
    ("an idle fleet", ["journal 1.5 idle_rate 100", "journal 19 final_rate 150"], ""),
    ("a late acknowledgement", ["journal 1.5 idle_rate 100", "journal 19 final_rate 900", "journal 20 final_rate 90"],
     ""),
    ("an endless loop", ["journal 1.5 idle_rate 100", "journal 19 final_rate 900", "journal 20 final_rate 800"],
     "returns-to-idle"),
    ("a full history", SMALL_HISTORY + ["journal 19 key 190 70000 9 evbus:history:{0}"], ""),
    ("too many events", SMALL_HISTORY + ["journal 19 key 300 70000 9 evbus:history:{0}"], "keys-are-bounded"),
    ("too many bytes", SMALL_HISTORY + ["journal 19 key 190 80000 9 evbus:history:{0}"], "keys-are-bounded"),
    ("a job is left behind", ["journal 19 key 1 900 9 evbus:group:{0}:g:evbus:events:t.a"], "keys-are-bounded"),
    ("a job is settled late", ["journal 19 key 1 900 9 evbus:group:{0}:g:evbus:events:t.a", "journal 20 keys"], ""),
    ("the registry stays", ["journal 19 key 0 90 -1 evbus:group:{0}"], ""),
    ("a mark stays", ["journal 19 key 0 90 -1 evbus:history:{0}:mark:1"], "keys-are-bounded"),
    ("a loss after a clock step", step(2.5, 60) + ["-durable p.1:2"], "durable-delivery"),
    ("a step forward ends a lease", step(2.12, 3) + ["-leader p.1:2"] + call("d.1", 2.15, "leader", 2, 8), ""),
    ("a step back ends a lease", step(2.12, -3) + ["-leader p.1:2"] + call("d.1", 2.15, "leader", 2, 8), "one-holder"),
    ("a step forward cuts a delay", FAILED_ONCE + step(6, 3) + attempt("w.2", 6.1, 2, "succeed"), ""),
    ("a takeover overtakes an attempt", step(5.9, 60) + OUT_OF_TURN, ""),
    ("it does after a step back", step(5.9, -1) + OUT_OF_TURN, "attempts-are-counted"),
    ("it does long after a step", step(4.2, 60) + OUT_OF_TURN, "attempts-are-counted"),
    ("a takeover repeats a number", FAILED_ONCE + step(5.9, 60) + OUT_OF_TURN[len(JOB):], "attempts-are-counted"),
    ("an earlier step cuts a delay", FAILED_ONCE + step(4.2, 3) + attempt("w.2", 6.1, 2, "succeed"),
     "retries-keep-their-delay"),
    ("a scheduled event after a step", SCHEDULED[:-1] + step(1.5, 60) + ["journal 17.1 stored p.1:3 63001-3"], ""),
    ("it is late after a step", SCHEDULED[:-1] + step(1.5, 60) + ["journal 17.1 stored p.1:3 66000-3"],
     "scheduled-once"),
    ("a step back delays it", SCHEDULED[:-1] + step(2.5, -3) + ["journal 17.1 stored p.1:3 3001-3"], ""),
    ("a counted drop", DROPPING + ["c.1 19 counters small 1 1"], ""),
    ("an uncounted drop", DROPPING + ["c.1 19 counters small 0 1"], "drops-are-counted"),
    ("a long queue", DROPPING + ["c.1 19 counters small 1 2"], "memory-is-bounded"),
    ("a wrong counter", ["p.1 19 statistic evicted 1"], "counters-agree"),
    ("a blocked publisher", ["-published p.1:2", "p.1 9 published p.1:2 3"], "publishing-never-blocks"),
    ("a bus stays with the old master", ["journal 0.1 cut", "journal 0.5 promoted", "journal 4 stale p.1:2 3000-2"],
     "leaves-old-master"),
    ("a request", REQUEST + ["p.1 16.6 reply p.1:3 0 p.1:3"], ""),
    ("a request without a reply", REQUEST + ["p.1 16.6 reply p.1:3 -3 -"], "progress"),
    ("a wrong reply", REQUEST + ["p.1 16.6 reply p.1:3 0 p.1:9"], "requests-complete-once"),
    ("a handler after unsubscribing", ["c.1 3.15 unsubscribed plain"], "no-handler-after-close"),
    ("a silent refusal", subscribe("c.1", "forbidden", "", "secret.*"), "refusals-are-reported"),
    ("an unknown event", call("c.1", 5, "plain", 9), "events-are-intact"),
    ("a crash", ["journal 19 exit d.1 -11"], "no-crash"),
    ("a scheduled event", SCHEDULED, ""),
    ("a doubled scheduled event", TWICE, "scheduled-once"),
    ("a scheduled event doubled by a failover", TWICE + ROLLBACK, "scheduled-once"),
    ("a scheduled event lost without replicas", SCHEDULED[:-1] + ROLLBACK, ""),
    ("a late scheduled event", SCHEDULED[:-1] + ["journal 17.1 stored p.1:3 6000-3"], "scheduled-once"),
    ("an overtaken scheduled event", SCHEDULED[:-1] + OVERTAKING, "scheduled-once"),
    ("it was long in transit", SCHEDULED[:-2] + ["p.1 2.25 report p.1:3 1 0 -"] + OVERTAKING, ""),
    ("an ignored cancellation", SCHEDULED + ["p.1 2.2 cancelled p.1:3 1"], "scheduled-once"),
    *((f"a {kind} misses an event", [f"-{kind} p.1:2"], f"{kind}-delivery") for kind in list(SUBSCRIPTIONS)[1:]),
    ("a dead letter", ["-group p.1:2", "journal 17.1 stored dead/g/p.1:2 4000-3"], ""),
    ("a pattern group's trimmed backlog", ["-group p.1:1"] + TRIMMED, "group-delivery"),
    ("a running durable repeats", ROLLBACK + call("c.1", 5, "durable", 2), "checkpoint-duplicates"),
    ("a repeat after a kill", killed("c.1", 3.6) + call("d.1", 9, "durable", 2), ""),
    ("a repeat long after a checkpoint", killed("c.1", 8) + call("d.1", 9, "durable", 2), "checkpoint-duplicates"),
    ("a repeat after closing", closed("c.1", 3.5) + call("d.1", 9, "durable", 2), "checkpoint-duplicates"),
    ("a long close begins on the old master", ROLLBACK + ["c.1 3.4 closing", *closed("c.1", 12)[1:]] +
     call("d.1", 13, "durable", 1), ""),
    ("a leader had its lease after a rollback", LEADER_REPEATS, "checkpoint-duplicates"),
    ("a sharded leader reports its repeats late", LEADER_REPEATS + LATE_REREAD_GAP + ["journal 0 partition s 1"], ""),
    ("a sharded leader's predecessor reported the repeats", LEADER_REPEATS + predecessor(-55), ""),
    ("a sharded leader's predecessor reported a shorter gap", LEADER_REPEATS + predecessor(2),
     "checkpoint-duplicates"),
    ("an unsharded leader reports its repeats", LEADER_REPEATS + LATE_REREAD_GAP, "checkpoint-duplicates"),
    ("a leader could not save again", LEADER_REPEATS + [gained(3.9, 7, "lost")], ""),
    ("a leader kept losing its lease", LEADER_REPEATS + [
        gained(3.5, 7, "lost"), gained(4, 7), gained(6, 7, "lost"), gained(6.1, 7), gained(7.8, 7, "lost")], ""),
    ("a durable finishes an event after a rollback took its lease", LOST_NAME + [NAME_IN_USE], ""),
    ("an outage took its lease", ["journal 2.15 outage", "journal 3.1 repaired", NAME_IN_USE] +
     call("d.1", 9, "durable", 2), ""),
    ("it still had the lease", LOST_NAME, "checkpoint-duplicates"),
    ("a group repeats", call("d.1", 5, "group", 2), "work-duplicates"),
    ("two members hold a job that survived a rollback", HELD_TWICE + ROLLBACK, ""),
    ("no member holds it after a mere outage", HELD_TWICE + ["journal 2.5 outage", "journal 4.5 repaired"],
     "work-duplicates"),
    ("a group repeats after a kill", killed("c.1", 3.6) + call("d.1", 5, "group", 2), ""),
    ("one key in two members", ["-group p.1:2"] + call("d.1", 2.15, "group", 2), "key-exclusivity"),
    ("two leaders", ["-leader p.1:2"] + call("d.1", 2.15, "leader", 2, 8), "one-holder"),
    ("a shared token", ["-leader p.1:2"] + call("d.1", 3.1, "leader", 2, 7), "fencing-tokens"),
    ("a token goes back", ROLLBACK + [gained(3.4, 8, "changed"), gained(5, 7)], "fencing-tokens"),
]


def logs_of(edits: list[str]) -> dict[str, str]:
    def without_removed(lines: list[str]) -> list[str]:
        return [line for line in lines if not any(edit[1:] in line for edit in edits if edit.startswith("-"))]

    lines = without_removed(BASE) + [edit for edit in edits if not edit.startswith("-")]
    for process in "p.1", "c.1", "d.1", "w.1", "w.2":
        end = next((float(line.split()[1]) for line in lines if f" exit {process} " in line), 20)
        lines += without_removed([f"{process} {tenth / 10} tick 2 0" for tenth in range(int(end * 10))])
    files: dict[str, str] = defaultdict(str)
    for log, at, rest in sorted((line.split(" ", 2) for line in lines), key=lambda words: float(words[1])):
        files[log if log == "journal" else f"{log}.log"] += f"{round(float(at) * 1e6)} {rest}\n"
    return files


def records_old_masters_trimming() -> bool:
    """A suspended master resumes after the promotion, runs the commands that have waited, and trims its history."""
    old, topology, journal = Mock(), Mock(spec=Sentinel), Mock()
    old.call.side_effect = lambda *words: [("3000-2", [])] if words[2] == "-" else []
    topology.partition_of.return_value = "0"
    injector = Injector(Mock(), History(topology, journal))
    injector.replace_master(Mock(how="stop", seconds=0, extras=[]), Mock(master=old), {"0": "2000-1"})
    return mock_call("trimmed", "0", "3000-2") in journal.write.call_args_list


def main() -> bool:
    results = {
        "every rule has a case": {rule for _, _, rules in CASES for rule in rules.split()} == {*RULES},
        "a seed always gives the same plan": all(make_plan(seed) == make_plan(seed) for seed in range(300)),
        "most seeds run no release": sum("released" in make_plan(seed).features for seed in range(300)) < 120,
        "a third of the seeds have no settings": sum(
            not any(role.settings for role in make_plan(seed).roles.values()) for seed in range(300)) == 100,
        "a seed of check-chaos has chains": "chained" in make_plan(21).features,
        "a seed of check-chaos has a rare type": "summaries" in make_plan(100000045).features,
        "a seed of check-chaos fills the default outbox": "full-outbox" in make_plan(100000004).features,
        "that seed also has newcomers": "newcomers" in make_plan(100000004).features,
        "its listener uses up the reserve, and recovers in an outage": any(
            RESERVE_FLOOD in str(fault) and "listener well" in str(fault) for fault in make_plan(100000004).faults),
        "seeds restart one server from a snapshot, and empty": {"snapshot-restart", "empty-restart"} <= {
            *make_plan(300000067).features},
        "the journal has what the old master trimmed": records_old_masters_trimming(),
    }
    for title, edits, rule in CASES:
        broken = list(judge(parse_run(logs_of(edits))).broken)
        results[f"{title}: expected {rule or 'no failure'}, got {broken}"] = broken == rule.split()
    failed = [title for title, passed in results.items() if not passed]
    for title in failed:
        print("FAIL", title)
    print(f"{len(results) - len(failed)} passed, {len(failed)} failed")
    return not failed


if __name__ == "__main__":
    sys.exit(0 if main() else 1)

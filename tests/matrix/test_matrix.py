"""The self-test: each verdict fails on a synthetic ledger, the cells cover what they claim, and excuses are narrow."""
from __future__ import annotations

import itertools
import sys
from collections.abc import Callable, Iterator

from cells import DIMENSIONS, cover, pairs, parse_cell, triples, valid_cells
from excuses import LIST, parse_excuses
from ledger import Ledger, Process
from matrix import Tally
from programs import FIRST, LAST, WAVES, Application
from trial import Patience
from verdicts import VERDICTS, Judge

Check = tuple[str, bool]


class Story:
    """A flawless run of a program with one stage and a sink, except for the last item, which each case continues."""

    def __init__(self, kind: str, settings: str = "defaults", circumstance: str = "none",
                 program: str = "request") -> None:
        self.application = Application(parse_cell(f"{program}/{kind}/workers/{settings}/{circumstance}"))
        self.ledger, self.clock = Ledger(), itertools.count(1)
        *items, self.item = map(str, range(WAVES * self.application.wave_size))
        if circumstance != "redis-last":
            self.log("a.1", "confirmed first")
        for item in items:
            self.publish(item).handle(item).forward(item).finish(item)

    def log(self, process: str, *lines: str) -> Story:
        for line in lines:
            self.ledger.add(self.ledger.process(process), f"{next(self.clock)} {line}")
        return self

    def publish(self, item: str = "") -> Story:
        item = item or self.item
        return self.log("source.1", f"item s:{item} {FIRST} {item} 0 1 0", f"published s:{item} 1")

    def handle(self, item: str = "", result: int = 0, intact: int = 1) -> Story:
        item = item or self.item
        return self.log("a.1", f"begin first s:{item} {FIRST} - - {intact}", f"end first s:{item} {result}")

    def forward(self, item: str = "") -> Story:
        item = item or self.item
        return self.log("a.1", f"item a:{item} {LAST} {item}.0 0 1 0", f"published a:{item} 1")

    def finish(self, item: str = "") -> Story:
        item = item or self.item
        return self.log("sink.1", f"begin last a:{item} {LAST} - - 1", f"end last a:{item} 0")

    def complete(self) -> Story:
        return self.publish().handle().forward().finish()

    def verdicts(self, status: str = "0") -> set[str]:
        judge = Judge(self.application, self.ledger)
        findings = judge.completion()
        for process in self.ledger.processes.values():
            process.status = status
        return {verdict for verdict, _ in [*findings, *judge.guarantees()]}


def swapped(kind: str) -> Story:
    return Story(kind).publish().publish("99").handle("99").handle().forward().finish()


def failed_once() -> Story:
    return Story("durable", "failing").publish().publish("99").handle(result=-1)


def overlapping(kind: str) -> Story:
    story = Story(kind).publish().publish("99").log("a.1", f"begin first s:59 {FIRST} - - 1").handle("99")
    return story.log("a.1", "end first s:59 0").forward().finish()


def cancelled(result: int, still_waiting: int) -> Story:
    return Story("group").complete().log("a.1", f"cancelled x {result}").log("sink.1", f"swept x {still_waiting}")


def check_verdicts() -> Iterator[Check]:
    dropped = "log 2 a.1: 1 event was dropped because the outbox was full"
    again = f"begin first s:59 {FIRST} - - 1", "end first s:59 0"
    cases = [
        ("", Story("group").complete()),
        ("stalled", Story("group").publish().handle().forward().log("a.1", "tick 2 1 0")),
        ("stalled", Story("durable").publish().handle(result=-5).handle(result=-5).handle(result=-5)),
        ("buried", Story("group").publish().handle(result=-5).log("sink.1", "letter s:59")),
        ("skipped", Story("durable").publish().handle(result=-5)),
        ("", Story("durable").publish().handle(result=-5).handle().forward().finish()),
        ("", Story("plain").publish().handle(result=-5)),
        ("missed", Story("group", circumstance="redis-last").publish().log("a.1", "confirmed first")),
        ("unsent", Story("group", program="one-shot").publish()),
        ("lost", Story("group", program="one-shot").publish().log("source.1", "log 3 degraded -> hybrid (up)")),
        ("lost", Story("group")),
        ("lost", Story("group").publish()),
        ("lost", Story("plain", circumstance="kill").publish()),
        ("lost", Story("plain").publish().handle().forward()),
        ("", Story("plain").publish().handle().forward().log("a.1", dropped)),
        ("lost", Story("leader").publish().handle().forward().log("a.1", dropped)),
        ("reordered", swapped("durable")),
        ("", swapped("group")),
        ("", failed_once().handle().handle("99").forward().finish()),
        ("reordered", failed_once().handle("99").handle().forward().finish()),
        ("reordered", overlapping("ordered")),
        ("repeated", Story("group").complete().handle()),
        ("repeated", Story("durable", circumstance="restart").complete().handle()),
        ("repeated", Story("plain", circumstance="kill").complete().handle()),
        ("", Story("group", circumstance="kill").complete().handle()),
        ("", Story("plain", circumstance="kill").complete().log("a.2", *again)),
        ("repeated", Story("group", circumstance="deploy").complete().log("a.2", *again)),
        ("overtaken", cancelled(0, 1)),
        ("uncancelled", cancelled(1, 1)),
        ("", cancelled(1, 0)),
        ("overrun", Story("group").complete().log("a.1", "counters slow 59 16")),
        ("", Story("group").complete().log("a.1", "counters slow 60 16")),
        ("overrun", Story("group", "publish-wait").complete().log("a.1", "counters slow 60 16")),
        ("corrupted", Story("group").publish().handle(intact=0).forward().finish()),
    ]
    for number, (expected, story) in enumerate(cases):
        found = story.verdicts()
        yield f"case {number} has the verdict '{expected}', not {found}", found == {expected} - {""}
    yield "a crash is found", Story("group").complete().verdicts("-11") == {"crashed"}
    yield "each verdict has a case", {expected for expected, _ in cases} | {"crashed"} == {"", *VERDICTS}


def check_patience() -> Iterator[Check]:
    story = Story("group").complete()
    before = story.ledger.progress()
    yield "a redelivery is not progress", story.handle().forward().ledger.progress() == before
    yield "a dead letter is progress", story.log("sink.1", "letter s:59").ledger.progress() > before
    busy, starved, patience = Process("a.1"), Process("b.1"), Patience(10)
    for what, busy.ticks, starved.ticks, progress, over in (
            ("time alone does not count", 0, 0, 0, False), ("a starved process is awaited", 20, 9, 0, False),
            ("ticks without progress end the wait", 20, 10, 0, True), ("progress starts it again", 20, 10, 1, False),
            ("a hung process is not awaited for ever", 60, 10, 1, True)):
        yield what, patience.is_over(progress, [busy, starved]) == over


def is_refused(parse: Callable[[str], object], text: str) -> bool:
    try:
        parse(text)
    except ValueError:
        return True
    return False


def check_cells() -> Iterator[Check]:
    valid = valid_cells()
    for size, cells in (2, pairs()), (3, list(cover(3, 1, []))):
        wanted, got = ({values for cell in some for values in cell.combinations(size)} for some in (valid, cells))
        yield f"the cells have all combinations of {size}", got == wanted and set(cells) <= set(valid)
    yield "no rule excludes a value", all({*had} == {*values} for had, values in zip(zip(*valid), DIMENSIONS.values()))
    yield "the seed determines the triples", next(triples(1)) == next(triples(1)) != next(triples(2))
    for name in "stages", "stages/grup/loop/defaults/none", "request/leader/loop/defaults/none":
        yield f"{name} is refused", is_refused(parse_cell, name)


def check_excuses() -> Iterator[Check]:
    entry = "[x]\ncells = kind=group\nverdict = buried\nmessage = no room\nreason = none\n"
    tally = Tally("current", parse_excuses(entry), False)
    for kind, verdicts, message, state in (
            ("group", "", "", "ok"), ("group", "buried", "there is no room", "excused"),
            ("claim", "buried", "no room", "FAIL"), ("group", "buried", "timeout", "FAIL"),
            ("group", "buried lost", "no room", "FAIL")):
        cell = parse_cell(f"stages/{kind}/loop/defaults/none")
        yield (f"{kind} with '{verdicts}' and '{message}' is {state}",
               tally.add(cell, dict.fromkeys(verdicts.split(), ""), [message]) == state)
    for right, wrong in ("buried", "bad"), ("kind=", "knd="), ("message", "mesage"):
        yield f"an entry with '{wrong}' is refused", is_refused(parse_excuses, entry.replace(right, wrong))
    cells = pairs()
    for excuse in parse_excuses(LIST.read_text()):
        yield f"the pairs have a cell of '{excuse.name}'", any(map(excuse.covers, cells))


def main() -> bool:
    checks = [*check_verdicts(), *check_patience(), *check_cells(), *check_excuses()]
    failed = [what for what, holds in checks if not holds]
    for what in failed:
        print("FAIL", what)
    print(f"{len(checks) - len(failed)} passed, {len(failed)} failed")
    return not failed


if __name__ == "__main__":
    sys.exit(0 if main() else 1)

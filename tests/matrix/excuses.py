"""Reads exceptions.ini, the list of cells that may fail in a stated way."""
from __future__ import annotations

import configparser
from dataclasses import dataclass
from pathlib import Path

from cells import Cell, Rule
from verdicts import VERDICTS

LIST = Path(__file__).with_name("exceptions.ini")


@dataclass
class Excuse:
    name: str
    rules: list[Rule]
    verdict: str
    message: str

    def covers(self, cell: Cell) -> bool:
        return any(rule.matches(cell) for rule in self.rules)

    def excuses(self, cell: Cell, verdict: str, messages: list[str]) -> bool:
        told = not self.message or any(self.message in message for message in messages)
        return self.covers(cell) and verdict == self.verdict and told


def parse_excuses(text: str) -> list[Excuse]:
    parser = configparser.ConfigParser(interpolation=None)
    parser.read_string(text)
    excuses = []
    for name in parser.sections():
        entry = parser[name]
        if not {"cells", "verdict", "reason"} <= set(entry) <= {"cells", "verdict", "reason", "message"}:
            raise ValueError(f"[{name}] needs cells, verdict and reason, and may have a message")
        if entry["verdict"] not in VERDICTS:
            raise ValueError(f"[{name}]: unknown verdict '{entry['verdict']}': use {', '.join(VERDICTS)}")
        rules = [Rule(line) for line in entry["cells"].splitlines() if line]
        excuses.append(Excuse(name, rules, entry["verdict"], entry.get("message", "")))
    return excuses

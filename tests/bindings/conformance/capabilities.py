"""The capabilities that scenarios test, and their table in evbus_languages(7)."""

import re
from typing import Dict, Set

# Directory name and column heading.
LANGUAGES = {"python": "Python", "node": "Node.js", "go": "Go", "cpp": "C++", "rust": "Rust", "lua": "Lua"}

# These bindings may lack nothing.
COMPLETE = ("python", "node", "go")

# The name that a driver declares as missing, and the row's heading.
CAPABILITIES = {
    "data": "Unchanged data, requests",
    "failure": "Failed handlers",
    "close": "Shutdown, restarts",
    "chain": "Chains without loss",
    "cause": "Inherited correlation ids",
    "limits": "Limits, overflow",
    "sharing": "Leaders, claims, polls",
    "history": "History, delay, locks",
    "cancel": "Cancelled handlers",
    "concurrency": "Concurrency by key",
    "reject": "Rejection, timeouts",
    "typed": "Typed attributes",
    "due": "Due time",
    "report": "Delivery reports",
    "dead": "Dead-letter retry",
    "groups": "Group administration",
    "trace": "Tracing hooks",
    "log": "Logger",
    "metrics": "Metrics",
    "password": "Password source",
    "settings": "Settings file, prefix",
    "reconnect": "Reconnect",
}


def with_table(page: str, missing: Dict[str, Set[str]]) -> str:
    """Returns the page with a table of these results, which name the missing capabilities of each language."""
    rows = [["Capability", *LANGUAGES.values()]]
    for name, heading in CAPABILITIES.items():
        rows.append([heading, *("no" if name in missing[language] else "yes" for language in LANGUAGES)])
    lines = [f"| {' | '.join(row)} |\n" for row in rows]
    lines.insert(1, "|---" * len(rows[0]) + "|\n")
    page, found = re.subn(r"^\| Capability \|.*\n(\|.*\n)*", "".join(lines), page, flags=re.MULTILINE)
    if found != 1:
        raise ValueError('the page needs exactly one table that begins with "| Capability |"')
    return page

"""The capabilities that scenarios test, and their table in evbus_languages(7)."""

import re
import textwrap
from typing import Dict, Set

# Directory name and column heading.
LANGUAGES = {"python": "Python", "node": "Node.js", "go": "Go", "cpp": "C++", "rust": "Rust", "lua": "Lua"}

# These bindings may lack nothing.
COMPLETE = ("python", "node", "go")

# The name that a driver declares as missing, and the row's heading.
CAPABILITIES = {
    "data": "Binary data, requests",
    "failure": "Retries",
    "close": "Graceful shutdown",
    "chain": "Follow-ups",
    "cause": "Inherited correlation ids",
    "limits": "Backlog limits",
    "sharing": "Leaders, claims, polls",
    "history": "History, delayed events, locks",
    "cancel": "Cancelling a running handler",
    "concurrency": "Concurrency by key",
    "reject": "Rejecting jobs, handler timeouts",
    "typed": "Typed attributes",
    "due": "Scheduling at an absolute time",
    "report": "Delivery reports",
    "dead": "Retrying dead letters",
    "groups": "Group administration",
    "trace": "Tracing hooks",
    "log": "Log callback",
    "metrics": "Metrics",
    "password": "Changing the password at run time",
    "settings": "Settings file, environment prefix",
    "reconnect": "Manual reconnect (`evbus_reconnect()`)",
}


def with_table(page: str, missing: Dict[str, Set[str]]) -> str:
    """Returns the page with a sentence for what all languages have, and a table of the other capabilities."""
    common = []
    rows = [["Capability", *LANGUAGES.values()]]
    for name, heading in CAPABILITIES.items():
        cells = ["no" if name in missing[language] else "yes" for language in LANGUAGES]
        if "no" in cells:
            rows.append([heading, *cells])
        else:
            common.append(heading.lower())
    lines = [f"| {' | '.join(row)} |\n" for row in rows]
    lines.insert(1, "|---" * len(rows[0]) + "|\n")
    listed = " and ".join(", ".join(common).rsplit(", ", 1))
    sentence = textwrap.fill(f"All support {listed}.", 120, break_on_hyphens=False)
    pattern = r"^All support (.+\n)+\n\| Capability \|.*\n(\|.*\n)*"
    page, found = re.subn(pattern, f"{sentence}\n\n{''.join(lines)}", page, flags=re.MULTILINE)
    if found != 1:
        raise ValueError('the page needs exactly one "All support", followed by the table "| Capability |"')
    return page

"""The library's messages, reworded for a Python program."""

from __future__ import annotations

import re

PHRASES = {
    "call again, or evbus_free()": "call close() again to keep waiting",
    "let evbus_close() finish before evbus_free()": "let close() finish",
    "evbus_event_new() makes one": "pass an Event",
    "evbus_open() makes one": "open a new Bus",
    "evbus_health_json()": "health()",
    "evbus_stats_json()": "stats()",
    "evbus_set_password()": "password_source",
    "evbus_event_data()": "Event.raw",
    "evbus_event_fail": "nack()",
    "evbus_event_return": "requeue()",
    "evbus_wait_connected": "wait()",
    "evbus_sub_wait": "wait()",
    "evbus_queue_next": "get()",
    "evbus_dead_retry": "retry_dead()",
    "evbus_dead_drop": "drop_dead()",
    "evbus_reply_error": "refuse()",
    **{f"from={start}": f'from_="{start}"' for start in ("now", "all")},
    **{f"evbus_{name}": f"{name}()" for name in ("close", "flush", "history", "request", "reply", "cancel", "claim")},
    "evbus_renew": "renew()",
    **{f"evbus_event_{name}": f"{name}()" for name in ("ack", "nack", "reject")},
    **{f"EVBUS_{name}": f"Flag.{name}" for name in ("LOCAL_ONLY", "REDIS_ONLY", "NO_HISTORY", "BATCH", "FOLLOW_UP")},
}
# Not followed by a manual section, as in evbus_close(3).
_PHRASE = re.compile(rf"\b({'|'.join(map(re.escape, PHRASES))})(?:_async)?(?:\(\))?(?![\w(])")
_WAITED = re.compile(r"\b(within|after) \d+ ms")


def in_python_terms(message: str) -> str:
    return _PHRASE.sub(lambda found: PHRASES[found[1]], message)


def with_timeout(message: str, timeout: float) -> str:
    """The library knows only the last slice of a wait."""
    return _WAITED.sub(rf"\1 {round(max(timeout, 0) * 1000)} ms", message, count=1)

"""Warns if a bus uses a real server while a test uses a Store."""

from __future__ import annotations

import re
import warnings
import weakref
from typing import Callable, Optional

stores: weakref.WeakSet[object] = weakref.WeakSet()  # the open instances of evbus.testing.Store


class RealServerWarning(UserWarning):
    """A bus uses a real Redis server while a Store is open."""


def real_server(get: Callable[[str], str]) -> Optional[str]:
    """The address that these settings name, without credentials. None: they name memory://, or no Redis."""
    if get("bus.mode") == "local-only" or get("redis.path").startswith("memory://"):
        return None
    address = get("cluster.nodes") or get("sentinel.hosts") or get("redis.path")
    address = re.sub(".*@", "****@", address)  # a URL without a scheme passes for the path of a socket
    return address or f"{get('redis.host')}:{get('redis.port')}"


def warn(server: str) -> None:
    warnings.warn(
        f"a bus uses the real Redis server at {server}, not the test's store. Set EVBUS_REDIS_URL=memory:// before "
        "the module that opens the bus is imported, and name no server in the arguments of Bus().",
        RealServerWarning,
        stacklevel=3,
    )

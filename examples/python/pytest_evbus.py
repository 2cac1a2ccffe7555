"""The pytest plugin. pytest imports it in every run, so it is outside the package, which loads the C library."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Iterator

import pytest

if TYPE_CHECKING:
    from evbus.testing import Store


@pytest.fixture
def evbus_store(monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    """An evbus.testing.Store that is emptied after the test. EVBUS_REDIS_URL names it meanwhile.

    A memory:// URL in that variable is kept, so that a bus from import time uses the same store, and stays
    subscribed for the next test. A bus on a real server causes an evbus.testing.RealServerWarning.
    """
    from evbus.testing import Store

    url = os.environ.get("EVBUS_REDIS_URL", "")
    with Store(url if url.startswith("memory://") else None) as store:
        monkeypatch.setenv("EVBUS_REDIS_URL", store.url)
        yield store

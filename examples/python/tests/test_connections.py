"""What becomes of connections that a handler stores in a threading.local, and what that costs."""

import gc
import os
import socket
import sqlite3
import tempfile
import threading
import unittest
import warnings
from typing import Any, Callable
from unittest import mock

import evbus
from evbus._connections import FUTILE_LIMIT


class Cycle:
    def __init__(self, content: object) -> None:
        self.content, self.cycle = content, self


class Connections(unittest.TestCase):
    def setUp(self) -> None:
        gc.disable()  # so that no automatic collection releases a connection
        self.addCleanup(gc.enable)
        warnings.simplefilter("ignore", ResourceWarning)
        patcher = mock.patch("evbus._connections.log")
        self.log = patcher.start()
        self.addCleanup(patcher.stop)

    def store(self, make: Callable[[], object], calls: int = 5, **options: Any) -> int:
        """Let each call store a value. Returns the number of full collections."""
        local, before, done = threading.local(), gc.get_stats()[2]["collections"], []

        def handle(event: evbus.Event) -> None:
            local.value = make()
            gc.collect(1)  # the value is now in the oldest generation, as in a busy worker
            done.append(True)

        with evbus.Bus("", close_timeout="60s") as bus:
            bus.subscribe("a", handle, **options)
            for _ in range(calls):
                bus.publish("a")
        self.assertEqual(len(done), calls)
        return int(gc.get_stats()[2]["collections"] - before)

    def test_a_connection_in_a_cycle_is_closed_before_the_next_call(self) -> None:
        peers: list[socket.socket] = []

        def connect() -> object:
            if peers:
                self.assertEqual(peers[-1].recv(1, socket.MSG_DONTWAIT), b"")
            own, peer = socket.socketpair()
            peers.append(peer)
            self.addCleanup(peer.close)
            return Cycle({"default": own})

        for deliver in ("workers", "loop"):
            with self.subTest(deliver):
                self.log.reset_mock()
                self.store(connect, deliver=deliver)
                self.log.warning.assert_called_once()

    def test_a_transaction_ends_with_its_call(self) -> None:
        def begin() -> object:
            database = sqlite3.connect(os.path.join(folder, "db"), timeout=0)
            database.execute("begin exclusive")
            return database

        with tempfile.TemporaryDirectory() as folder:
            self.store(begin)

    def test_a_shared_connection_stays_open_and_is_examined_once(self) -> None:
        database = sqlite3.connect(":memory:")
        self.addCleanup(database.close)
        with open(os.devnull) as file, mock.patch("evbus._connections.ADDRESS_LIFETIME", 3600):
            self.assertEqual(self.store(lambda: Cycle([file, database])), 1)
            self.assertFalse(file.closed)
        database.execute("select 1")
        self.log.warning.assert_not_called()

    def test_other_values_need_no_collection(self) -> None:
        with open(os.devnull) as closed:
            pass
        self.assertEqual(self.store(lambda: ["ann", Cycle({"id": 7}), closed]), 0)
        self.log.warning.assert_not_called()

    def test_collections_that_release_nothing_are_rationed(self) -> None:
        kept = []

        def connect() -> object:
            kept.append(open(os.devnull))
            self.addCleanup(kept[-1].close)
            return kept[-1]

        with mock.patch("evbus._connections.FUTILE_PAUSE", 1e9):
            self.assertEqual(self.store(connect, FUTILE_LIMIT + 10), FUTILE_LIMIT)

    def test_thread_locals_can_be_kept(self) -> None:
        local, seen = threading.local(), []

        def handle(event: evbus.Event) -> None:
            seen.append(getattr(local, "value", None))
            local.value = event.data

        with evbus.Bus("", workers=1, close_timeout="60s", keep_thread_locals=True) as bus:
            bus.subscribe("a", handle)
            for number in range(3):
                bus.publish("a", number)
        self.assertEqual(seen, [None, 0, 1])


if __name__ == "__main__":
    unittest.main()

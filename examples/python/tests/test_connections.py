"""What becomes of connections that a handler stores in a threading.local, and what that costs."""

import gc
import os
import socket
import sqlite3
import sys
import sysconfig
import tempfile
import threading
import unittest
import warnings
import weakref
from contextlib import closing
from typing import Any, Callable
from unittest import mock

import evbus
from evbus import _connections
from evbus._connections import FUTILE_LIMIT

HAS_GENERATIONS = not sysconfig.get_config_var("Py_GIL_DISABLED")  # otherwise any collection frees all garbage


class Cycle:
    def __init__(self, content: Any) -> None:
        self.content, self.cycle = content, self


class Wrapper:
    def __init__(self, database: sqlite3.Connection) -> None:
        self.database = database

    def close(self) -> None:
        raise AssertionError("only the program may call this")


class Silent:
    """A logger that, unlike a mock, does not keep a traceback and with it a connection."""

    def error(self, *_: object, **__: object) -> None:
        pass


class Calls(unittest.TestCase):
    def setUp(self) -> None:
        gc.disable()  # so that no automatic collection releases a connection
        self.addCleanup(gc.enable)
        warnings.simplefilter("ignore", ResourceWarning)
        patcher = mock.patch("evbus._connections.log")
        self.log = patcher.start()
        self.addCleanup(patcher.stop)

    def store(
        self,
        make: Callable[[], object],
        calls: int = 5,
        fails: bool = False,
        use: Callable[[Any], object] = id,
        **options: Any,
    ) -> int:
        """Let each call store a value and use it. Returns the number of full collections."""
        local, before, done = threading.local(), gc.get_stats()[2]["collections"], []

        def handle(event: evbus.Event) -> None:
            if event.data == "last":
                return
            local.value = make()
            gc.collect(1)  # the value is now in the oldest generation, as in a busy worker
            use(local.value)
            done.append(True)
            if fails:
                raise ValueError("declined")

        with mock.patch("evbus._handler.log", Silent()), evbus.Bus("", close_timeout="60s") as bus:
            bus.subscribe("a", handle, **options)
            for _ in range(calls):
                bus.publish("a")
            bus.publish("a", "last")  # closing does not wait for what follows a failed call
        self.assertEqual(len(done), calls)
        return int(gc.get_stats()[2]["collections"] - before)


class Connections(Calls):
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


class Databases(Calls):
    def setUp(self) -> None:
        super().setUp()
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = os.path.join(folder.name, "db")
        with closing(self.connect()) as database:
            database.executescript("create table t (n); insert into t values (1), (2), (3)")
        patcher = mock.patch("gc.get_objects", wraps=gc.get_objects)
        self.scan = patcher.start()
        self.addCleanup(patcher.stop)

    def tearDown(self) -> None:
        self.scan.assert_not_called()

    def connect(self) -> sqlite3.Connection:
        return sqlite3.connect(self.path, timeout=0, check_same_thread=False)

    def lock(self) -> sqlite3.Connection:
        """Take a lock that lasts, outside a transaction, until the connection is closed. Fails if it is taken."""
        database = self.connect()
        database.executescript("pragma locking_mode=exclusive; begin exclusive; commit")
        return database

    def test_an_idle_connection_is_closed_without_a_collection(self) -> None:
        def in_closure() -> object:
            holder: Cycle = Cycle((self.lock(), lambda: holder))
            return holder

        shapes: dict[str, Callable[[], object]] = {
            "alone": self.lock,
            "cycle": lambda: Cycle({"default": self.lock()}),
            "closure": in_closure,
            "wrapper": lambda: Wrapper(self.lock()),
            "cursor": lambda: self.lock().cursor(),
        }
        for name, make in shapes.items():
            for deliver in ("workers", "loop"):
                with self.subTest(name, deliver=deliver):
                    self.log.reset_mock()
                    self.assertEqual(self.store(make, deliver=deliver), 0)
                    self.log.warning.assert_called_once()

    def test_a_caught_exception_needs_no_full_collection(self) -> None:
        def catch(database: sqlite3.Connection) -> None:
            try:
                database.execute("select missing")
            except sqlite3.Error as error:
                kept = error  # noqa: F841 - with its traceback, a cycle that refers to the connection

        self.assertEqual(self.store(self.lock, use=catch), 0)

    def test_a_large_shared_object_does_not_hide_the_connection(self) -> None:
        settings = {n: [n] for n in range(199)}
        self.assertEqual(self.store(lambda: Cycle((settings, Cycle(self.lock())))), 0)

    def test_many_threads_keep_one_connection_each(self) -> None:
        live: set[object] = set()
        counts = []

        class Token:  # the connection keeps its functions until it is closed
            def __call__(self) -> None:
                pass

        def connect() -> object:
            database, token = self.connect(), Token()
            database.create_function("token", 0, token)
            live.add(weakref.ref(token, live.discard))
            counts.append(len(live))
            return Cycle(database)

        collections = self.store(connect, 200, concurrency=8)
        if HAS_GENERATIONS:  # without the GIL, releasing a connection can lag behind its call
            self.assertEqual(collections, 0)
            self.assertLessEqual(max(counts), 8)
        self.assertEqual(live, set())

    def test_an_unfinished_select_keeps_no_lock(self) -> None:
        def select() -> sqlite3.Cursor:
            database = self.connect()
            database.executescript("begin exclusive; commit")
            return database.execute("select * from t")

        def forget_cursor() -> sqlite3.Connection:
            garbage = Cycle(select())
            gc.collect(1)  # so that only a full collection frees it
            return garbage.content.connection

        self.assertEqual(self.store(lambda: Cycle(select())), 0 if sys.version_info >= (3, 10) else 5)
        self.assertEqual(self.store(forget_cursor), 5 if HAS_GENERATIONS else 0)

    def test_a_transaction_or_a_failure_is_followed_by_a_collection(self) -> None:
        def begin() -> sqlite3.Connection:
            database = self.connect()
            database.execute("begin exclusive")
            return database

        self.assertEqual(self.store(lambda: Cycle(begin())), 5 if HAS_GENERATIONS else 0)
        self.assertEqual(
            self.store(lambda: Cycle(self.lock()), fails=True, concurrency=1), 5 if HAS_GENERATIONS else 0
        )
        self.store(lambda: Wrapper(begin()))

    def test_a_shared_connection_is_not_closed(self) -> None:
        database = self.connect()
        self.addCleanup(database.close)

        def use() -> object:
            database.execute("select 1")
            return Cycle(database)

        self.assertLessEqual(self.store(use, 200, concurrency=8), 8)
        database.execute("select 1")

    def test_a_connection_whose_holder_is_shared_is_not_closed(self) -> None:
        holder = Cycle(self.connect())
        self.store(lambda: Cycle(holder))
        with closing(holder.content) as database:
            database.execute("select 1")

    def test_a_weak_cache_never_has_a_closed_connection(self) -> None:
        cache: weakref.WeakValueDictionary[str, Any] = weakref.WeakValueDictionary()

        def cached() -> object:
            holder = cache.get("db") or cache.setdefault("db", Cycle(self.connect()))
            holder.content.execute("select 1")
            return holder

        self.store(cached)

    def test_a_finalizer_can_return_its_connection_to_a_pool(self) -> None:
        pool = [self.connect()]

        class Loan:
            def __init__(self) -> None:
                self.database = pool.pop()
                self.database.execute("select 1")

            def __del__(self) -> None:
                pool.append(self.database)

        self.store(Loan)
        pool[0].close()

    def test_a_replaced_clock_is_not_used(self) -> None:
        broken = mock.Mock(side_effect=AssertionError("a replaced clock was used"))
        connections = _connections.Connections("a")
        with mock.patch.multiple("time", monotonic=broken, time=broken, perf_counter=broken, sleep=broken):
            for _ in range(3):
                values = [Cycle(self.lock())]
                gc.collect(1)
                connections.release(values, succeeded=False)


if __name__ == "__main__":
    unittest.main()

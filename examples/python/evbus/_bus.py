"""The bus."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import json
import os
import sys
import threading
from asyncio import _get_running_loop  # unlike get_running_loop(), it raises no costly exception
from datetime import date
from enum import Enum, IntFlag
from typing import Any, AsyncIterator, Callable, Dict, List, Literal, NoReturn, Optional, TypeVar, Union

from . import _closing
from ._answer import SLICE, Answer, Report, as_event, as_events, as_none, as_objects, ask, check_may_wait, patient
from ._answer import in_handler
from ._arguments import Name, Seconds, as_flags, as_optional_text, as_switch, as_text, as_timeout, as_timeout_ms
from ._arguments import as_ttl_ms, check_callable, log, misuse
from ._changes import check_unchanged
from ._correlation import correlate
from ._event import Event, handle_of
from ._group import Group
from ._handler import Callback, Spec, Trace
from ._inputs import in_job, inherit, tie_to_input
from ._isolation import on_new_thread
from ._job_list import JobPage, JobState
from ._lib import BusHandle, Code, Error, Timeout, api, borrowed_text, error, lib
from ._options import Ack, Away, Deliver, Duration, FilePath, Full, Moment, Scope, Setting, Settings, When
from ._options import LONGEST_MS, given, option_string
from ._pools import Deferred, stays_in_parent
from ._queue import BATCH
from ._room import Waiters, may_pass, when_room
from ._roster import Roster
from ._signals import on_termination
from ._sigterm import publishing
from ._subscription import Events, Subscription
from ._tasks import Tasks, is_coroutine_function, running_loop
from ._threads import Threads

H = TypeVar("H", bound=Callable[[Event], object])
T = TypeVar("T")


class Flag(IntFlag):
    """How to publish an event: the flags of evbus_publish(3)."""

    LOCAL_ONLY = 1
    REDIS_ONLY = 2
    NO_HISTORY = 4
    BATCH = 8
    FOLLOW_UP = 16
    NO_WAIT = 32


# Plain numbers, because the members of Flag are slow to read.
NO_WAIT, REPORT_TIMEOUT, TRY, CONFIRM = 32, 64, 128, 256


class Bus:
    """A bus. Settings are those of evbus_config(5), with underscores: Bus("redis://127.0.0.1", bus_name="shop").

    Settings that are not given come from the environment, such as EVBUS_REDIS_URL or the variables that begin with
    `env_prefix`, and from `config_file`. If the arguments name a server, aliases such as REDIS_PASSWORD count only
    with an `env_prefix`, which may be "".

    `password_source` returns the password for each new connection and must not
    block. `trace_publish` and `trace_handle` take an event and return a context manager, which is entered around
    publishing, where it can call set_attr(), and around each call of a handler.

    With `keep_thread_locals`, what a plain function stores in a threading.local(), such as a database connection,
    remains for later calls on the same worker thread. By default it is discarded after each call.

    Use a bus in `with` or `async with`, or close it; forgotten ones are closed when they are dropped, or at the end of
    the program. In a forked child, a bus connects again when it is first used; see resubscribe().

    A bus can be entered again after `with` or `async with` has closed it. It then connects again, with the handlers
    that it had when it was first entered.
    """

    def __init__(
        self,
        url: Optional[str] = None,
        *,
        config_file: Optional[FilePath] = None,
        env_prefix: Optional[str] = None,
        password_source: Optional[Callable[[], str]] = None,
        trace_publish: Optional[Trace] = None,
        trace_handle: Optional[Trace] = None,
        keep_thread_locals: Optional[bool] = False,
        **settings: Optional[Setting],
    ) -> None:
        hooks = {"password_source": password_source, "trace_publish": trace_publish, "trace_handle": trace_handle}
        for name, hook in hooks.items():
            if hook is not None:
                check_callable(name, hook)

        if url is not None:
            if settings.get("redis_url") not in (None, url):
                raise misuse("redis_url", settings["redis_url"], "conflicts with url: pass only one of them")
            settings["redis_url"] = url
        values = {key: value for key, value in settings.items() if value is not None}
        self._settings = Settings(values, config_file, env_prefix, password_source)
        self._trace_publish = trace_publish
        self._trace_handle = trace_handle
        self._keeps_thread_locals = as_switch("keep_thread_locals", keep_thread_locals)
        self._roster = Roster()
        self._inherited: List[Spec] = []  # the handlers of the parent process
        self._deferred: List[Deferred] = []  # those of the main module, in a child of multiprocessing
        self._was_entered = False
        self._waiters = Waiters()
        self._apublished = 0
        self._depth = 0  # of `with` blocks
        self._pid = os.getpid()
        self._open()

    def _open(self) -> None:
        self._handle = self._settings.open() if self._pid == os.getpid() else self._open_in_child()
        self._handle.keeps_thread_locals = self._keeps_thread_locals
        _closing.close_at_exit(self._handle)

    def _open_in_child(self) -> BusHandle:
        """A single port stays with the parent. A process pool can exhaust a range, and must still publish."""
        if "-" in self._settings.get("http.listen").rpartition(":")[2]:
            try:
                return self._settings.open()
            except Error as failure:
                if not failure.message.startswith("http.listen:"):
                    raise
                log.warning("this forked process serves no metrics: %s", failure.message)

        self._settings.set("http.listen", "")
        return self._settings.open()

    @property
    def handle(self) -> BusHandle:
        """The C bus of this process, for the functions of evbus.lib."""
        if self._handle.pid != os.getpid():
            self._reopen()
        if self._roster.declared:
            self._start_declared()
        return self._handle

    def _reopen(self) -> None:
        with _lock():
            parent = self._handle
            if parent.pid != os.getpid() and not parent.closing:
                handlers = [one for one in parent.handlers if one._handle and id(one) not in self._roster.declared]
                self._inherited += [handler.spec for handler in handlers]
                self._open()

    def _start_declared(self) -> None:
        loop = running_loop()
        if loop and not self._handle.closing and not in_handler(self._handle):  # a handler's own loop ends soon
            self._roster.stop_timer()
            with _lock():
                for handler in list(self._roster.declared.values()):
                    try:
                        handler.start(self._handle, loop)
                    except Exception:
                        handler.cancel()
                        raise

    def resubscribe(self) -> List[Subscription]:
        """In a child process, subscribe the handlers that the parent had. Call it in gunicorn's post_fork hook.

        This is not automatic, because a short-lived child must not take work from a group.
        """
        self.handle
        specs, self._inherited = self._inherited, []
        return [self._subscribe(spec) for spec in specs] + self._start_deferred()

    def _start_deferred(self) -> List[Subscription]:
        deferred, self._deferred = self._deferred, []
        return list(filter(None, [one.start(self._subscribe) for one in deferred]))

    def _enter(self) -> None:
        with _lock():
            if not self._was_entered:
                self._was_entered = True
                if not self._handle.closing:
                    self._start_deferred()
                self._roster.make_permanent(self._handle.handlers if self._handle.pid == os.getpid() else [])
            elif self._handle.closing and not self._depth:
                self._restore()
            for handler in list(self._roster.declared.values()):
                handler.context = contextvars.copy_context()
            if self._roster.declared and running_loop():
                self.handle  # starts them
            self._depth += 1

    def _restore(self) -> None:
        if self._handle.pid == os.getpid() and any(map(self._settings.get, ("outbox.file", "http.listen"))):
            _closing.free(self._handle)  # otherwise the old bus keeps them while an event refers to it
        self._open()
        self._roster.restore(self._handle)

    def __enter__(self) -> Bus:
        self._enter()
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.close()
        finally:
            self._depth = max(0, self._depth - 1)

    async def __aenter__(self) -> Bus:
        self._enter()
        return self

    async def __aexit__(self, *_: object) -> None:
        try:
            await self.aclose()
        finally:
            self._depth = max(0, self._depth - 1)

    @contextlib.asynccontextmanager
    async def lifespan(self, app: object = None) -> AsyncIterator[None]:
        """`async with bus` for a server that may skip Python's exit hooks: FastAPI(lifespan=bus.lifespan).

        A failure of closing is logged, not raised. After a timeout, plain functions get another close_timeout, and
        then their jobs return to the group.
        """
        await self.__aenter__()
        try:
            yield
        finally:
            try:
                await self.__aexit__(*sys.exc_info())
            except Timeout as problem:
                log.warning("%s", problem)
                await _closing.afinish(self._handle)
            except Error as loss:
                log.warning("%s", loss)

    def close(self, timeout: Optional[Seconds] = None) -> None:
        """Wait until all events are sent and handled, and disconnect. After evbus.Timeout, closing continues.

        It also raises for lost events that flush() has not reported; the bus is then closed.
        Without a timeout, the setting close_timeout counts, as in `with` and at the end of the program. Inside a
        handler, closing only starts.
        """
        if self._handle.pid == os.getpid():
            _closing.close(self._handle, timeout)
        self._handle.closing = True
        self._roster.drop_declared()

    async def aclose(self, timeout: Optional[Seconds] = None) -> None:
        """close() for asyncio. Coroutines that outlast the timeout are cancelled, and their events are returned."""
        if self._handle.pid == os.getpid():
            await _closing.aclose(self.handle, timeout)
        self._handle.closing = True
        self._roster.drop_declared()

    def run(self) -> None:
        """Run an event loop with serve(). This is the last line of a worker, whatever its kind of handlers."""
        asyncio.run(self.serve())

    async def serve(self) -> None:
        """Handle events until SIGTERM, Ctrl-C or close(), then close gracefully. Only for the main thread."""
        loop, stop = asyncio.get_running_loop(), asyncio.Event()
        try:
            with on_termination(lambda: loop.call_soon_threadsafe(stop.set)):
                async with self:
                    stopped = asyncio.ensure_future(stop.wait())
                    while not (stop.is_set() or self.handle.closing):
                        await asyncio.wait([stopped], timeout=SLICE)
        finally:
            stop.set()

    def _send(self, event: Event, send: Callable[[Any], T]) -> T:
        if self._trace_publish is None:
            return send(event.handle)
        with self._trace_publish(event):
            check_unchanged(event)
            return send(event.handle)

    def _send_waiting(self, event: Event, flags: int, send: Callable[[Any, int], T]) -> T:
        """_send() with the setting publish_wait."""
        if flags & NO_WAIT or threading.current_thread() is not threading.main_thread():
            return self._send(event, lambda one: send(one, flags))
        flags |= NO_WAIT  # Ctrl-C cannot interrupt a call of the library
        return self._send(event, lambda one: when_room(self._handle.publish_wait, lambda: send(one, flags)))

    def _publish(self, event: Any, flags: int) -> None:
        lib.evbus_publish_event(publishing(self.handle), event, flags)

    def _try_publish(self, event: Any, flags: int) -> bool:
        """False if the event must wait for room."""
        try:
            lib.evbus_publish_event(publishing(self.handle), event, flags)
        except Error as refusal:
            if may_pass(refusal):
                return False
            raise
        return True

    def publish(
        self,
        event: Union[Name, Event],
        data: object = None,
        flags: Optional[int] = 0,
        *,
        delay: Optional[Seconds] = None,
        due: Optional[date] = None,
        cause: Optional[Event] = None,
        correlation: Optional[Name] = None,
    ) -> None:
        """Publish an event, or a type with data: bytes, or any other value that Event takes.

        It waits only while a full outbox or backlog drains, and lets other threads run meanwhile. It never blocks an
        event loop: there, apublish() waits. The error EPARTIAL names a full receiver that has missed the event.

        With `delay`, in seconds, or `due`, Redis keeps the event and publishes it later. `cause` is the event that led
        to this one. It passes on its correlation id and, on any thread, makes this event its follow-up. `correlation`
        sets that id, and takes precedence over the cause's and over evbus.correlation().
        """
        event = _event(self._handle, event, data, delay, due, cause, correlation)
        bits = as_flags(flags) if flags else 0
        if in_job():
            bits |= Flag.FOLLOW_UP.value
        if _get_running_loop():
            bits |= NO_WAIT
        if self._handle.publish_wait:
            self._send_waiting(event, bits, self._publish)
        elif self._trace_publish is None:  # the usual case, which saves two calls
            lib.evbus_publish_event(publishing(self.handle), event.handle, bits)
        else:
            self._send(event, lambda one: int(lib.evbus_publish_event(publishing(self.handle), one, bits)))

    async def apublish(
        self,
        event: Union[Name, Event],
        data: object = None,
        flags: Optional[int] = 0,
        *,
        delay: Optional[Seconds] = None,
        due: Optional[date] = None,
        cause: Optional[Event] = None,
        correlation: Optional[Name] = None,
    ) -> None:
        """publish() for asyncio: the event loop runs while it waits for room.

        Concurrent calls with the same type and flags publish in the order in which they started. Now and then a call
        lets other tasks run after it has published, so a cancelled call may have published its event.
        """
        event = _event(self._handle, event, data, delay, due, cause, correlation)
        bits = as_flags(flags) | (Flag.FOLLOW_UP.value if in_job() else 0)
        bits |= TRY if _get_running_loop() else NO_WAIT  # only asyncio's loop can wait
        handle = event.handle
        with self._trace_publish(event) if self._trace_publish else contextlib.nullcontext():
            if self._trace_publish:
                check_unchanged(event)
            if (bits & TRY and self._waiters.lines) or not self._try_publish(handle, bits):
                seconds, type = self._handle.publish_wait, lib.evbus_event_type(handle)
                await self._waiters.when_room(seconds, type, bits, lambda: self._publish(handle, bits))
        self._apublished += 1
        if self._apublished % BATCH == 0 and running_loop():
            await asyncio.sleep(0)

    def publish_report(
        self,
        event: Union[Name, Event],
        data: object = None,
        flags: Optional[int] = 0,
        *,
        delay: Optional[Seconds] = None,
        due: Optional[date] = None,
        cause: Optional[Event] = None,
        correlation: Optional[Name] = None,
    ) -> Answer[Report]:
        """Publish an event; the answer is its delivery report. A report without an error means that Redis has it.

        Without Redis, it raises EAWAY, unless Flag.LOCAL_ONLY or the setting bus_mode asks for a local event.
        """
        event = _event(self._handle, event, data, delay, due, cause, correlation)

        def send(one: Any, bits: int) -> Answer[Report]:
            bus = publishing(self.handle)
            return ask(Report._make, api.evbus_publish_report, bus, one, bits | CONFIRM | REPORT_TIMEOUT)

        bits = as_flags(flags) | (NO_WAIT if _get_running_loop() else 0)
        if self._handle.publish_wait:
            return self._send_waiting(event, bits, send)
        return self._send(event, lambda one: send(one, bits))

    def request(
        self,
        event: Union[Name, Event],
        data: object = None,
        timeout: Optional[Seconds] = None,
        *,
        cause: Optional[Event] = None,
        correlation: Optional[Name] = None,
    ) -> Answer[Event]:
        """Publish a request; its answer is the reply."""
        timeout_ms = as_timeout_ms(timeout, longest=LONGEST_MS["request_timeout"])
        options = None if timeout_ms is None else f"timeout={timeout_ms}ms"
        event = _event(self._handle, event, data, None, None, cause, correlation)
        bus = publishing(self.handle)
        answer = self._send(event, lambda one: ask(as_event, lib.evbus_request_async, bus, one, options))
        answer._request_type = lib.evbus_event_type(event.handle).decode()
        return answer

    def on(
        self,
        pattern: Name,
        *,
        group: Optional[str] = None,
        retries: Union[int, Literal["forever"], None] = None,
        timeout: Optional[Duration] = None,
        stall: Optional[Duration] = None,
        durable: Optional[str] = None,
        leader: Optional[str] = None,
        away: Optional[Away] = None,
        claim: Optional[str] = None,
        from_: Optional[Moment] = None,
        limit: Optional[int] = None,
        concurrency: Optional[int] = None,
        key: Optional[str] = None,
        ack: Optional[Ack] = None,
        scope: Optional[Scope] = None,
        echo: Optional[bool] = None,
        size: Optional[int] = None,
        bytes: Union[int, str, None] = None,
        full: Optional[Full] = None,
        poll: Union[Duration, bool, None] = None,
        when: Optional[When] = None,
        deliver: Optional[Deliver] = None,
        **unknown: NoReturn,
    ) -> Callable[[H], H]:
        """Subscribe the function that follows: @bus.on("task.*", group="crew"). See subscribe()."""
        options: Dict[str, Any] = given(locals(), "pattern", "options")
        if callable(pattern):
            raise misuse("pattern", pattern, 'subscribes nothing: write @bus.on("task.*"), with a pattern')
        if unknown.get("options") is not None:
            raise misuse("options", unknown.get("options"), "has no effect: pass each option as a keyword argument")

        def subscribe(handler: H) -> H:
            self.subscribe(pattern, handler, **options)
            return handler

        return subscribe

    def subscribe(
        self,
        pattern: Name,
        handler: Callable[[Event], object],
        *,
        group: Optional[str] = None,
        retries: Union[int, Literal["forever"], None] = None,
        timeout: Optional[Duration] = None,
        stall: Optional[Duration] = None,
        durable: Optional[str] = None,
        leader: Optional[str] = None,
        away: Optional[Away] = None,
        claim: Optional[str] = None,
        from_: Optional[Moment] = None,
        limit: Optional[int] = None,
        concurrency: Optional[int] = None,
        key: Optional[str] = None,
        ack: Optional[Ack] = None,
        scope: Optional[Scope] = None,
        echo: Optional[bool] = None,
        size: Optional[int] = None,
        bytes: Union[int, str, None] = None,
        full: Optional[Full] = None,
        poll: Union[Duration, bool, None] = None,
        when: Optional[When] = None,
        deliver: Optional[Deliver] = None,
        **unknown: NoReturn,
    ) -> Subscription:
        """Call a function with each event of the pattern; the options are those of evbus_subscribe(3).

        It gets one event at a time. With concurrency=N it gets up to N, and key= keeps related ones in order. An event
        is acknowledged when the handler has returned, or when the future that it returns is done; with ack="call", by
        its ack(). If the handler raises, the exception is logged, and the event has failed. A request is then refused,
        unless the subscription has a pattern or its group has a retry left. `timeout` cancels a coroutine.

        Context variables that a call sets last for that call, and so does what a plain function stores in a
        threading.local(), unless the bus has `keep_thread_locals`.

        A plain function runs on one of the bus's threads, whose number is the setting `workers`; with concurrency=N,
        on N threads of its own. A coroutine function runs on the present event loop. If there is none yet, it starts
        when a loop first uses the bus, as `async with bus` and run() do.
        """
        pattern = as_text("pattern", pattern)
        check_callable("handler", handler)
        spec = Spec(pattern, handler, given(locals(), "pattern", "handler"), self._trace_handle)
        if self._was_entered or not stays_in_parent(handler):
            return self._subscribe(spec)
        deferred = Deferred(spec)
        self._deferred.append(deferred)
        return deferred

    def _subscribe(self, spec: Spec) -> Subscription:
        bus = self.handle
        if is_coroutine_function(spec.function):
            return self._subscribe_coroutine(bus, spec)
        if spec.options.get("deliver", "workers") != "workers":
            return Callback(bus, spec)
        return Threads(bus, spec, self._settings)

    def _subscribe_coroutine(self, bus: BusHandle, spec: Spec) -> Subscription:
        handler, loop = Tasks(bus, spec, self._settings), running_loop()
        if loop:
            handler.start(bus, loop)
            return handler
        if bus.closing:  # the library has not been asked yet, and the next `with` would discard the handler
            raise error(Code.ECLOSED, "the bus is closed")
        self._roster.declare(handler)
        return handler

    def events(
        self,
        pattern: Name,
        *,
        group: Optional[str] = None,
        retries: Union[int, Literal["forever"], None] = None,
        timeout: Optional[Duration] = None,
        stall: Optional[Duration] = None,
        durable: Optional[str] = None,
        leader: Optional[str] = None,
        away: Optional[Away] = None,
        claim: Optional[str] = None,
        from_: Optional[Moment] = None,
        limit: Optional[int] = None,
        concurrency: Optional[int] = None,
        key: Optional[str] = None,
        ack: Optional[Ack] = None,
        scope: Optional[Scope] = None,
        echo: Optional[bool] = None,
        size: Optional[int] = None,
        bytes: Union[int, str, None] = None,
        full: Optional[Full] = None,
        poll: Union[Duration, bool, None] = None,
        when: Optional[When] = None,
        resumable: Optional[bool] = None,
        **unknown: NoReturn,
    ) -> Events:
        """Events to take by `for` or `async for`; the options are those of evbus_queue(3)."""
        return Events(self.handle, as_text("pattern", pattern), given(locals(), "pattern"))

    def history(
        self,
        type: Optional[Name] = ">",
        *,
        limit: Optional[int] = None,
        since: Optional[Moment] = None,
        until: Optional[Moment] = None,
        correlation: Optional[str] = None,
        id: Optional[str] = None,
        source: Optional[Literal["both", "redis", "local"]] = None,
        dead: Optional[bool] = None,
        group: Optional[str] = None,
        waiting: Optional[bool] = None,
        order: Optional[Literal["time", "position"]] = None,
        **unknown: NoReturn,
    ) -> Answer[List[Event]]:
        """Past events, newest first; the query is that of evbus_history(3): limit=10, since="1h", dead=True, ..."""
        return ask(as_events, lib.evbus_history_async, self.handle, option_string({"type": ">", **given(locals())}))

    def cancel(self, type: Name, id: Name) -> Answer[bool]:
        """Take back an event that was published with a delay; the answer is False if none waits under that id."""
        names = as_optional_text("type", type), as_optional_text("id", id)
        return ask(bool, lib.evbus_cancel_async, self.handle, *names)

    def retry_dead(self, letter: Event) -> Answer[bool]:
        """Redeliver the event of a dead letter to its group; False if it was already retried or dropped."""
        return ask(bool, api.evbus_dead_retry_async, self.handle, handle_of("letter", letter))

    def drop_dead(self, letter: Event) -> Answer[bool]:
        """Discard a dead letter; False if it was already retried or dropped."""
        return ask(bool, api.evbus_dead_drop_async, self.handle, handle_of("letter", letter))

    def groups(self, pattern: Optional[Name] = None) -> Answer[List[Dict[str, Any]]]:
        """The statistics of the consumer groups; see evbus_groups_json(3)."""
        return ask(as_objects, api.evbus_groups_json_async, self.handle, as_optional_text("pattern", pattern))

    def group(self, type: Name, name: Name) -> Group:
        """A consumer group of this type or pattern, to pause, resume, purge, delete or limit."""
        return Group(lambda: self.handle, type, name)

    def jobs(
        self,
        type: Optional[Name] = None,
        *,
        group: Optional[str] = None,
        state: Optional[JobState] = None,
        id: Optional[str] = None,
        limit: Optional[int] = None,
        cursor: Optional[str] = None,
        correlation: Optional[str] = None,
        data: Optional[bool] = None,
    ) -> Answer[JobPage]:
        """One page of jobs; see evbus_jobs_json(3). Pass its cursor to get the next page, until that is None."""
        options = option_string(given(locals()))
        return ask(json.loads, api.evbus_jobs_json_async, self.handle, options)

    def run_job(self, ref: str) -> Answer[bool]:
        """Run a scheduled, retrying or dead job now, by its "ref"; False if it has moved since it was listed."""
        return ask(bool, api.evbus_job_run_async, self.handle, as_optional_text("ref", ref))

    def remove_job(self, ref: str) -> Answer[bool]:
        """Remove a job by its "ref"; False if it has moved. It fails with EREMOTE while the job is in flight."""
        return ask(bool, api.evbus_job_remove_async, self.handle, as_optional_text("ref", ref))

    def durables(self) -> Answer[List[Dict[str, Any]]]:
        """The durable subscriptions and leaders that Redis stores; see evbus_durables_json(3)."""
        return ask(as_objects, api.evbus_durables_json_async, self.handle)

    def delete_durable(self, name: Name) -> Answer[None]:
        """Delete a checkpoint. It fails with ENOENT if there is none, and with EREMOTE while a process holds it."""
        return ask(as_none, api.evbus_durable_delete_async, self.handle, as_optional_text("name", name))

    def services(self, wait: Optional[Seconds] = None) -> Answer[Dict[str, Any]]:
        """The status of every connected bus; see evbus_services_json(3).

        Buses that have not answered after `wait` seconds (default: the setting request_timeout) are listed as silent.
        """
        wait_ms = as_timeout_ms(wait, "wait")
        return ask(json.loads, api.evbus_services_json_async, self.handle, -1 if wait_ms is None else wait_ms)

    def flush(self, timeout: Optional[Seconds] = None) -> None:
        """Wait until Redis has accepted or refused all that was published before.

        The default timeout is 60 seconds, unless outbox_age or outbox_file is set. The events then stay in the outbox.
        """
        seconds = as_timeout(timeout)
        patient(self._handle.flush_timeout if seconds is None else seconds, lib.evbus_flush, self.handle)

    def flush_async(self) -> Answer[None]:
        """flush() without blocking."""
        return ask(as_none, api.evbus_flush_async, self.handle)

    def wait(self, timeout: Optional[Seconds] = None) -> None:
        """Wait until the bus is connected and Redis has confirmed all subscriptions."""
        patient(timeout, lib.evbus_wait_connected, self.handle)

    def reconnect(self) -> None:
        """Connect now, even if the bus has given up."""
        api.evbus_reconnect(self.handle)

    def claim(self, key: Name, ttl: Optional[Seconds] = 0, timeout: Optional[Seconds] = None) -> bool:
        """Hold a key for `ttl` seconds; False: it is held, even if by this bus."""
        return self._hold(lib.evbus_claim, self.claim_async, key, ttl, timeout)

    def claim_async(self, key: Name, ttl: Optional[Seconds] = 0) -> Answer[bool]:
        """claim() without blocking. The claim can succeed even if you stop waiting for the answer."""
        return ask(bool, api.evbus_claim_async, self.handle, as_optional_text("key", key), as_ttl_ms(ttl or 0))

    def renew(self, key: Name, ttl: Optional[Seconds] = 0, timeout: Optional[Seconds] = None) -> bool:
        """Make a claim last for `ttl` seconds from now; False: this bus does not hold the key."""
        return self._hold(lib.evbus_renew, self.renew_async, key, ttl, timeout)

    def renew_async(self, key: Name, ttl: Optional[Seconds] = 0) -> Answer[bool]:
        """renew() without blocking."""
        return ask(bool, api.evbus_renew_async, self.handle, as_optional_text("key", key), as_ttl_ms(ttl or 0))

    def _hold(
        self,
        call: Callable[..., int],
        call_async: Callable[[Name, Optional[Seconds]], Answer[bool]],
        key: Name,
        ttl: Optional[Seconds],
        timeout: Optional[Seconds],
    ) -> bool:
        check_may_wait()
        timeout_ms = as_timeout_ms(timeout)
        if timeout_ms is None:  # Ctrl-C can interrupt this wait
            return call_async(key, ttl).result()
        # The library releases a claim that is won after the timeout.
        arguments = (self.handle, as_optional_text("key", key), as_ttl_ms(ttl or 0), timeout_ms)
        if threading.current_thread() is threading.main_thread():  # Ctrl-C cannot interrupt a call of the library
            return bool(on_new_thread(call, *arguments))
        return bool(call(*arguments))

    def release(self, key: Name) -> None:
        lib.evbus_release(self.handle, as_optional_text("key", key))

    def health(self) -> Dict[str, Any]:
        return dict(json.loads(str(lib.evbus_health_json(self.handle))))

    def stats(self) -> Dict[str, Any]:
        return dict(json.loads(str(lib.evbus_stats_json(self.handle))))

    def metrics(self) -> str:
        """For Prometheus."""
        return str(lib.evbus_metrics_text(self.handle))

    def ready(self) -> bool:
        """Whether the process may be given traffic; see evbus_health(3)."""
        return bool(api.evbus_ready(self.handle))

    def mode(self) -> str:
        """Such as "hybrid", "degraded" or "closed"."""
        return str(api.evbus_mode_name(api.evbus_mode(self.handle)).decode())

    def node(self) -> str:
        """The unique id of the bus."""
        return borrowed_text(api.evbus_node(self.handle))


def _event(
    bus: BusHandle,
    event: Union[Name, Event],
    data: object,
    delay: Optional[Seconds],
    due: Optional[date],
    cause: Optional[Event],
    correlation: Optional[Name],
) -> Event:
    if isinstance(event, Event):
        check_unchanged(event)
    elif isinstance(event, (str, Enum)):
        event, data = Event(event, data), None
    else:
        handle_of("event", event, "a string or an Event")  # raises unless it wraps one
    if data is not None:
        raise misuse("data", data, "has no effect beside an Event: pass it to Event()")

    if delay is not None or due is not None:
        event._set_delay_or_due(delay, due)
    if cause is not None:
        event._set_cause(cause)
    if correlation is None:
        correlate(event)
    else:
        event._set_text("correlation", correlation)
    if bus.inherits:
        inherit(event, bus.has_pulled)
    tie_to_input(event)
    return event


_locks: Dict[int, threading.RLock] = {}


def _lock() -> threading.RLock:
    """One for each process, because another thread may hold the parent's at a fork."""
    return _locks.setdefault(os.getpid(), threading.RLock())

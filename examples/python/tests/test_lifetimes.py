"""How long a call's state, a loop's event and lease, and a module-level bus last."""

import asyncio
import contextvars
import gc
import sys
import threading
import unittest
from datetime import timedelta
from typing import Any, Callable
from unittest import mock

import evbus
from support import WithRedis, run, until

tenant = contextvars.ContextVar("tenant", default="none")


async def eventually(condition: Callable[[], object]) -> None:
    await asyncio.to_thread(lambda: until(condition, 30))


class Calls(WithRedis):
    def threads_of_isolated_calls(self, **options: Any) -> int:
        local, seen, threads = threading.local(), [], []

        def handle(event: evbus.Event) -> None:
            seen.append((tenant.get(), vars(local).copy()))
            threads.append(threading.current_thread())
            tenant.set("ann")
            local.language = "de"

        with evbus.Bus("", workers=1, close_timeout="30s") as bus:
            bus.subscribe("a", handle, **options)
            for _ in range(3):
                bus.publish("a")
        self.assertEqual(seen, [("none", {})] * 3)
        return len(set(threads))

    def test_a_plain_handler_starts_clean(self) -> None:
        self.assertEqual(self.threads_of_isolated_calls(), 1)
        self.threads_of_isolated_calls(concurrency=1)
        self.threads_of_isolated_calls(deliver="loop")

    def test_each_call_gets_a_thread_if_locals_cannot_be_erased(self) -> None:
        with mock.patch("evbus._threads.local_eraser", return_value=None):
            self.assertEqual(self.threads_of_isolated_calls(), 3)

    def test_an_inline_handler_leaves_the_context_of_the_publisher_alone(self) -> None:
        with evbus.Bus("") as bus:
            bus.subscribe("a", lambda event: tenant.set("ann"), deliver="inline")
            bus.publish("a")
        self.assertEqual(tenant.get(), "none")

    def test_a_coroutine_starts_with_the_context_of_its_subscription(self) -> None:
        bus, seen = evbus.Bus("", close_timeout="30s"), []

        async def handle(event: evbus.Event) -> None:
            before = tenant.get()
            tenant.set(event.data)
            await asyncio.sleep(0)
            seen.append((before, tenant.get()))

        async def main() -> None:
            tenant.set("the first user of the bus")
            bus.publish("a", "ann")
            bus.publish("a", "bob")
            await bus.aclose()

        bus.subscribe("a", handle)
        asyncio.run(main())
        self.assertEqual(seen, [("none", "ann"), ("none", "bob")])

    def test_a_timeout_cancels_a_coroutine_and_exit_fails_an_attempt(self) -> None:
        async def handle(event: evbus.Event) -> None:
            if event.attempt == 1:
                await asyncio.Event().wait()
            sys.exit(2)

        async def main() -> None:
            async with self.bus(group_retry_delay="10ms") as bus:
                bus.subscribe("job", handle, group="crew", retries=1, timeout=timedelta(milliseconds=50)).wait(30)
                bus.publish("job")
                await eventually(lambda: bus.history("job", dead=True).result(30))

        with self.assertLogs("evbus") as logs:
            asyncio.run(main())
        self.assertRegex("".join(logs.output), r"(?s)Event\(\).wait\(\).*timed out after 50 ms.*SystemExit: 2")

    def test_a_timeout_spares_a_coroutine_that_has_acknowledged(self) -> None:
        async def main() -> None:
            done = asyncio.Event()

            async def handle(event: evbus.Event) -> None:
                event.ack()
                await asyncio.sleep(0.1)
                done.set()

            async with self.bus(group_retry_delay="10ms") as bus:
                bus.subscribe("job", handle, group="crew", retries=100, timeout="50ms").wait(30)
                bus.publish("job")
                await asyncio.wait_for(done.wait(), 30)

        asyncio.run(main())

    def test_exit_in_a_signal_handler_ends_the_process(self) -> None:
        program = """
import asyncio, evbus, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: sys.exit(7))
bus = evbus.Bus("")
@bus.on("a")
async def handle(event):
    signal.raise_signal(signal.SIGUSR1)
bus.publish("a")
bus.run()
"""
        self.assertEqual(run(program).returncode, 7)


class Loops(WithRedis):
    def test_pausing_a_loop_with_requeue_uses_no_attempt(self) -> None:
        bus, attempts = self.open(lease_ttl="1m", group_retry_delay="10ms"), []
        bus.publish("payment")
        with bus.events("payment", durable="ledger", retries=3, from_="all") as payments:
            for pauses in (True, True, False, True):
                for event in payments:
                    attempts.append(event.attempt)
                    if pauses:
                        event.requeue()
                    break
        self.assertEqual(attempts, [1, 1, 1, 2])

    def test_leaving_a_loop_releases_its_lease(self) -> None:
        gc.disable()
        self.addCleanup(gc.enable)

        async def leave(how: str, kind: str) -> None:
            name, started = f"{kind}-{how}", asyncio.Event()
            options: Any = {kind: name, "from_": "all"}

            async def work() -> None:
                async for event in bus.events(name, **options):
                    started.set()
                    if how == "break":
                        break
                    if how == "raise":
                        raise ValueError
                    if how == "cancel-body":
                        await asyncio.Event().wait()

            async with self.bus(lease_ttl="1s") as bus, self.bus(lease_ttl="1s") as standby:
                bus.publish(name, "first")
                task = asyncio.create_task(work())
                await asyncio.wait_for(started.wait(), 30)
                task.cancel()
                await asyncio.wait([task])  # the task keeps the exception and its traceback
                seen: list[str] = []
                standby.subscribe(name, lambda event: seen.append(event.data), **options)
                standby.publish(name, "second")
                await eventually(lambda: "second" in seen)
                task.cancelled() or task.exception()

        async def main() -> None:
            ways = ("break", "raise", "cancel-body", "cancel-wait")
            await asyncio.gather(*(leave(how, kind) for how in ways for kind in ("durable", "leader")))

        asyncio.run(main())

    def test_break_returns_a_job_before_the_next_statement(self) -> None:
        async def main() -> None:
            async with self.bus() as bus:
                with bus.events("job", leader="boss", from_="all") as events:
                    bus.publish("job", 7)
                    async for event in events:
                        break
                    again = events.get(30)  # blocks the event loop
                    again.ack()
                    self.assertEqual(again.id, event.id)

        asyncio.run(main())

    def test_closing_does_not_wait_for_the_variable_of_a_loop(self) -> None:
        async def main() -> evbus.Event:
            async with evbus.Bus("", close_timeout="1h") as bus:
                events = bus.events("a")
                bus.publish("a", 7)
                async for event in events:
                    break
                await asyncio.wait_for(bus.aclose(), 30)
            return event

        self.assertEqual(asyncio.run(main()).data, 7)


class ModuleLevel(WithRedis):
    def test_events_wait_for_the_next_event_loop(self) -> None:
        bus = evbus.Bus("", close_timeout="30s")
        seen: list[object] = []

        async def handle(event: evbus.Event) -> None:
            if not seen:
                seen.append("interrupted")
                await asyncio.Event().wait()
            seen.append(event.data)

        async def short() -> None:
            bus.publish("a", 1)
            await eventually(lambda: seen)

        bus.subscribe("a", handle)
        asyncio.run(short())
        bus.publish("a", 2)
        asyncio.run(bus.aclose())
        self.assertEqual(seen, ["interrupted", 1, 2])

    def test_a_bus_is_entered_again_with_its_first_handlers(self) -> None:
        bus, seen = self.bus(close_timeout="30s"), []

        def note(name: str) -> Callable[[evbus.Event], None]:
            return lambda event: seen.append(name)

        async def coroutine(event: evbus.Event) -> None:
            seen.append("coroutine")

        async def session(*expected: str) -> None:
            async with bus:
                bus.subscribe("a", note("inside"))
                await asyncio.to_thread(bus.wait, 30)
                bus.publish("a")
                await eventually(lambda: len(seen) >= len(expected))
            self.assertCountEqual(seen, expected)
            seen.clear()

        plain = bus.subscribe("a", note("plain"))
        bus.subscribe("a", note("own"), concurrency=2)
        bus.subscribe("a", note("loop"), deliver="loop")
        bus.subscribe("a", coroutine)
        bus.subscribe("a", coroutine, group="crew")
        always = ("inside", "own", "loop", "coroutine", "coroutine")
        for _ in range(2):
            asyncio.run(session("plain", *always))
        plain.cancel()
        asyncio.run(session(*always))
        self.assertEqual(bus.mode(), "closed")

    def test_a_closed_bus_refuses_a_coroutine_that_would_subscribe_later(self) -> None:
        async def handle(event: evbus.Event) -> None:
            pass

        with self.bus(close_timeout="30s") as bus:
            pass
        with self.assertRaises(evbus.Error) as raised:
            bus.subscribe("a", handle, group="crew")
        self.assertEqual(raised.exception.code, evbus.Code.ECLOSED)

    def test_a_bus_with_an_outbox_file_is_entered_again(self) -> None:
        bus = self.bus(outbox_file=f"{self.redis.folder.name}/outbox", close_timeout="30s")
        for _ in range(2):
            with bus:
                self.assertEqual(bus.publish_report("a").result(30).outcome, "acked")

    def test_run_does_not_reopen_a_bus_inside_its_with_block(self) -> None:
        with evbus.Bus("") as bus:
            bus.close()
            asyncio.run(asyncio.wait_for(bus.serve(), 30))


if __name__ == "__main__":
    unittest.main()

"""The warning about tasks that share a subscription."""

import asyncio
import logging
from typing import Any, Callable, Coroutine
from unittest import mock

import evbus
from support import WithRedis

Taker = Callable[[evbus.Events], Coroutine[Any, Any, object]]


async def iterate(events: evbus.Events) -> None:
    async for _ in events:
        pass


class Sharing(WithRedis):
    def warnings(self, take: Taker, in_turn: bool = False, **options: Any) -> list[str]:
        """The warnings that three waiting tasks cause."""

        async def main() -> None:
            async with self.bus(close_timeout="30s") as bus:
                with bus.events("job", **options) as events:
                    tasks = []
                    for _ in range(3):
                        tasks.append(asyncio.create_task(take(events)))
                        if in_turn and len(tasks) > 1:
                            tasks[-2].cancel()  # it ends only after its successor has started to wait
                        await asyncio.sleep(0)
                await asyncio.gather(*tasks, return_exceptions=True)

        with mock.patch.object(logging.getLogger("evbus"), "warning") as warning:
            asyncio.run(main())
        return [call.args[0] % call.args[1:] for call in warning.call_args_list]

    def test_waiting_together_causes_one_warning(self) -> None:
        takers: list[Taker] = [iterate, evbus.Events.aget]
        for take in takers:
            (line,) = self.warnings(take, durable="ledger")
            self.assertRegex(line, "^job: .*unfinished events.*concurrency=")
            (line,) = self.warnings(take, group="crew")
            self.assertRegex(line, "^job: .*running jobs.*concurrency=")

    def test_safe_subscriptions_cause_none(self) -> None:
        self.assertEqual(self.warnings(iterate), [])
        self.assertEqual(self.warnings(iterate, leader="chief"), [])
        self.assertEqual(self.warnings(iterate, group="crew", concurrency=3), [])
        self.assertEqual(self.warnings(iterate, durable="ledger", concurrency=3), [])

    def test_waiting_in_turn_causes_none(self) -> None:
        self.assertEqual(self.warnings(iterate, in_turn=True, durable="ledger"), [])

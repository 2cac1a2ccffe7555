"""The children in which multiprocessing imports the main module again."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from support import environment

EVENTS = """
import evbus
bus = evbus.Bus("", close_timeout="1m")
bus.subscribe("imported", lambda event: event.reply())
"""

MAIN = """
import asyncio, functools, multiprocessing, sys
from events import bus

def answer(event):
    event.reply()

plain = bus.subscribe("plain", answer)
plain.wait(30)
bus.subscribe("partial", functools.partial(answer))
bus.subscribe("cancelled", answer).cancel()

@bus.on("coroutine")
async def answer_later(event):
    event.reply()

async def print_responders():
    for type in ("imported", "plain", "partial", "cancelled", "coroutine"):
        try:
            await bus.request(type, timeout=30)
            print(type, end=" ")
        except Exception as problem:
            assert problem.code.name == "ENORESPONDER", problem
    print(flush=True)

async def enter():
    async with bus:
        await print_responders()
        plain.cancel()
        await print_responders()

def child():
    asyncio.run(print_responders())
    asyncio.run(enter())

if __name__ == "__main__":
    process = multiprocessing.get_context(sys.argv[1]).Process(target=child)
    process.start()
    process.join()
    asyncio.run(print_responders())
"""


class Pools(unittest.TestCase):
    def responders(self, method: str) -> "list[list[str]]":
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "events.py").write_text(EVENTS)
            Path(folder, "main.py").write_text(MAIN)
            command = [sys.executable, folder + "/main.py", method]
            done = subprocess.run(command, capture_output=True, text=True, timeout=120, env=environment())
        self.assertNotIn("Traceback", done.stderr)
        return [line.split() for line in done.stdout.splitlines()]

    def test_the_main_modules_handlers_start_only_when_the_child_enters_its_bus(self) -> None:
        own = ["plain", "partial", "coroutine"]
        for method in ("spawn", "forkserver"):
            with self.subTest(method):
                before, entered, cancelled, parent = self.responders(method)
                # A fork server that imports the main module itself keeps the imported handlers, as any parent does.
                imported = ["imported"] if method == "spawn" else before[:1]
                self.assertLessEqual(set(before), {"imported"})
                self.assertEqual([before, entered, cancelled], [imported, imported + own, imported + own[1:]])
                self.assertEqual(parent, ["imported"] + own)


if __name__ == "__main__":
    unittest.main()

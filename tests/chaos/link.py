"""A slow link: `link.py ROUND_TRIP_MS PORT...` forwards these ports of 127.0.0.2 to 127.0.0.1. See detour.c."""
from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from system import require, spawn

ENTRANCE, EXIT = "127.0.0.2", "127.0.0.1"


async def carry(source: asyncio.StreamReader, target: asyncio.StreamWriter, seconds: float) -> None:
    """Delays the data and its end without limiting the throughput."""
    in_transit: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        with suppress(OSError):
            while data := await source.read(1 << 20):
                in_transit.put_nowait((time.monotonic() + seconds, data))
        in_transit.put_nowait((time.monotonic() + seconds, b""))

    async def send() -> None:
        while not target.is_closing():
            due, data = await in_transit.get()
            if due > time.monotonic():
                await asyncio.sleep(due - time.monotonic())
            if data:
                target.write(data)
            else:
                target.close()

    await asyncio.gather(receive(), send())


async def forward(port: int, seconds: float, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        server_reader, server_writer = await asyncio.open_connection(EXIT, port)
    except OSError:
        writer.close()
        return
    await asyncio.gather(carry(reader, server_writer, seconds), carry(server_reader, writer, seconds))


async def serve(round_trip_ms: int, *ports: int) -> None:
    servers = [await asyncio.start_server(partial(forward, port, round_trip_ms / 2000), ENTRANCE, port)
               for port in ports]
    print("listening", flush=True)
    await asyncio.gather(*(server.serve_forever() for server in servers))


def start_link(folder: Path, round_trip_ms: int, ports: list[int]) -> subprocess.Popen[bytes]:
    with open(folder / "link", "wb") as output:
        child = spawn([sys.executable, "-B", __file__, *map(str, [round_trip_ms, *ports])], folder, output, output)
    require("the slow link", lambda: b"listening\n" in (folder / "link").read_bytes())
    return child


if __name__ == "__main__":
    asyncio.run(serve(*map(int, sys.argv[1:])))

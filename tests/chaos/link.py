"""A slow link: `link.py ENTRANCE ROUND_TRIP_MS BYTES_PER_SECOND PORT...` forwards these ports to 127.0.0.1.

The bandwidth applies to what each connection sends to its server; 0 means no limit. See also detour.c.
"""
from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from plan import Link
from system import require, spawn

EXIT = "127.0.0.1"
SLICE_SECONDS = 0.02


async def carry(source: asyncio.StreamReader, target: asyncio.StreamWriter, seconds: float, rate: int = 0) -> None:
    """Delays the data and its end. What exceeds the rate is not read yet, so the sender's buffers fill up."""
    in_transit: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        with suppress(OSError):
            while data := await source.read(int(rate * SLICE_SECONDS) or 1 << 20):
                in_transit.put_nowait((time.monotonic() + seconds, data))
                if rate:
                    await asyncio.sleep(len(data) / rate)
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


async def forward(link: Link, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        server_reader, server_writer = await asyncio.open_connection(EXIT, port)
    except OSError:
        writer.close()
        return
    seconds = link.round_trip_ms / 2000
    await asyncio.gather(carry(reader, server_writer, seconds, link.rate), carry(server_reader, writer, seconds))


async def serve(link: Link, ports: list[int]) -> None:
    servers = [await asyncio.start_server(partial(forward, link, port), link.entrance, port) for port in ports]
    print("listening", flush=True)
    await asyncio.gather(*(server.serve_forever() for server in servers))


def start_link(folder: Path, link: Link, ports: list[int]) -> subprocess.Popen[bytes]:
    path, arguments = folder / f"link-{link.entrance}", [link.entrance, link.round_trip_ms, link.rate, *ports]
    with open(path, "wb") as output:
        child = spawn([sys.executable, "-B", __file__, *map(str, arguments)], folder, output, output)
    require("the slow link", lambda: b"listening\n" in path.read_bytes())
    return child


if __name__ == "__main__":
    asyncio.run(serve(Link(sys.argv[1], *map(int, sys.argv[2:4])), [*map(int, sys.argv[4:])]))

"""uvicorn's stop. Discovery omits this file: it needs uvicorn 0.29 or later, which raises SIGTERM again."""

import signal
import socket
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import evbus
from support import WithRedis, environment, until

# The event stays in its batch until the process ends.
APPLICATION = """
import evbus
bus = evbus.Bus(close_timeout="1m", batch_interval="1h")

async def app(scope, receive, send):
    bus.publish("order", 1, flags=evbus.Flag.BATCH)
    await send({"type": "http.response.start", "status": 201})
    await send({"type": "http.response.body"})
"""


class Uvicorn(WithRedis):
    def test_its_stop_sends_the_outbox(self) -> None:
        with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as client:
            Path(folder, "shop.py").write_text(APPLICATION)
            options = ["--app-dir", folder, "--uds", folder + "/http", "--lifespan", "off", "--log-level", "error"]
            command = [sys.executable, "-m", "uvicorn", *options, "shop:app"]
            with subprocess.Popen(command, env={**environment(), "EVBUS_REDIS_URL": self.redis.url}) as server:
                try:
                    until(lambda: client.connect_ex(folder + "/http") == 0, 60)
                    client.settimeout(60)
                    client.sendall(b"POST / HTTP/1.0\r\n\r\n")
                    self.assertIn(b" 201 ", client.recv(1000))
                    server.terminate()
                    self.assertEqual(server.wait(120), -signal.SIGTERM)
                finally:
                    server.kill()

        with evbus.Bus(self.redis.url) as bus:
            self.assertEqual(len(bus.history("order.batch").result(30)), 1)


if __name__ == "__main__":
    unittest.main()

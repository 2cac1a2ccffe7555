"""Forked workers share a directory of outboxes and a range of ports."""

import os
import socket
import tempfile

from support import WithRedis, run

PROGRAM = """
import evbus, os, sys, urllib.request
url, directory, port = sys.argv[1], sys.argv[2], int(sys.argv[3])
bus = evbus.Bus(url, outbox_file=directory, outbox_bytes="1MiB", http_listen=f"127.0.0.1:{port}-{port + 1}",
                close_timeout="30s")
if not os.fork():
    bus.publish("n", "child")
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    print(client.open(f"http://127.0.0.1:{port + 1}/metrics").status, flush=True)
    if not os.fork():
        bus.publish("n", "grandchild")
        bus.flush(30)
        sys.exit()
    os.wait()
    bus.flush(30)
    sys.exit()
os.wait()
print(*sorted(event.data for event in bus.history("n").result(30)))
"""


def two_free_ports() -> int:
    """The first of them. They are below the ephemeral ports, which any connection could take meanwhile."""
    for port in range(5000 + os.getpid() % 2000 * 2, 9400, 2):
        try:
            with socket.create_server(("127.0.0.1", port)), socket.create_server(("127.0.0.1", port + 1)):
                return port
        except OSError:
            continue
    raise AssertionError("no two adjacent ports are free")


class Prefork(WithRedis):
    def test_children_get_their_own_file_and_a_port_while_the_range_lasts(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            done = run(PROGRAM, self.redis.url, directory, str(two_free_ports()))

        self.assertEqual((done.returncode, done.stdout), (0, "200\nchild grandchild\n"), done.stderr)
        self.assertEqual(done.stderr.count("serves no metrics"), 1, done.stderr)

#!/usr/bin/env python3
"""free_ports.py COUNT PID: prints unused ports of 127.0.0.1, and keeps other tests from them until that process ends.

A port that the kernel chooses can go to any other connection before the server listens on it. These ports are below
the kernel's range. The range and the locks are those of server_free_port() in server.c.
"""
import os
import random
import socket
import sys
import time
from itertools import islice
from typing import List

PORTS = range(20000, 32000)
SUN_PATH_BYTES = 108
locks: List[socket.socket] = []


def reserve(port: int) -> bool:
    lock = socket.socket(socket.AF_UNIX)
    try:
        lock.bind(f"\0evbus-test-port-{port}".ljust(SUN_PATH_BYTES, "\0"))
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", port))
    except OSError:
        lock.close()
        return False
    locks.append(lock)
    return True


def main(count: int, owner: int) -> None:
    ports = list(islice(filter(reserve, random.sample(PORTS, len(PORTS))), count))
    if len(ports) < count:
        sys.exit(f"fewer than {count} ports are free from {PORTS[0]} to {PORTS[-1]}")
    print(*ports, flush=True)
    if os.fork() == 0:
        os.closerange(0, 3)  # the caller reads until the end of the output
        while os.path.exists(f"/proc/{owner}"):
            time.sleep(0.5)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))

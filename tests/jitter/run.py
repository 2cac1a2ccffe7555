"""Runs each way in which a program ends, with the thread delays of each seed. See "Rare schedules" in ../README.md."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Dict, Iterator, List, NamedTuple, Optional, Tuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
BUILD = Path(os.environ.get("B", "build")).resolve()
EVENTS = 3  # that each program publishes
PATIENCE = 120  # seconds after which a program counts as hung
JOBS_PER_CPU = 24  # the programs mostly sleep

COMMANDS = {
    "c": [str(BUILD / "jitter-endings")],
    "lua": ["luajit", str(HERE / "endings.lua")],
    "python": [sys.executable, "-S", str(HERE / "endings.py")],
    "node": ["node", str(HERE / "endings.cjs")],
}


class Ending(NamedTuple):
    status: int = 0
    handles: bool = False  # its handler gets all events
    stores: bool = False  # Redis gets all events
    logs: str = ""  # a pattern for standard error
    has_redis: bool = True
    close_timeout: str = "10m"


LOSS = r"\d events? (was|were) dropped|unconfirmed event"
ENDINGS = {
    "c_close": Ending(handles=True, stores=True),
    "c_free": Ending(stores=True),
    "c_free_outage": Ending(logs=LOSS, has_redis=False, close_timeout="100ms"),
    "c_return": Ending(handles=True, stores=True),
    "c_outage": Ending(logs=LOSS, has_redis=False, close_timeout="100ms"),
    "c_unclosed": Ending(stores=True),
    "c_unclosed_outage": Ending(logs="3 events were unconfirmed", has_redis=False, close_timeout="100ms"),
    "c_unclosed_handler": Ending(stores=True),
    "c_fork": Ending(stores=True),
    "c_handler_exits": Ending(stores=True),
    "c_worker_exits": Ending(stores=True),
    "lua_return": Ending(stores=True),
    "lua_exit": Ending(stores=True),
    "python_with": Ending(handles=True, stores=True),
    "python_return": Ending(handles=True, stores=True),
    "python_exception": Ending(status=1, handles=True, stores=True, logs="RuntimeError: expected"),
    "python_sigterm": Ending(handles=True, stores=True),
    "python_ctrl_c": Ending(logs=LOSS, has_redis=False),
    "python_outage": Ending(logs=LOSS, has_redis=False, close_timeout="100ms"),
    "python_slow_handler": Ending(close_timeout="100ms"),
    "python_os_exit": Ending(status=3, stores=True),
    "python_forked_job": Ending(stores=True),
    "node_close": Ending(handles=True, stores=True),
    "node_return": Ending(),
    "node_exception": Ending(status=1, logs="Error: expected"),
    "node_terminate": Ending(logs=LOSS),
    "node_exit": Ending(logs=LOSS),
}


def redis_cli(socket: str, *command: str) -> str:
    return subprocess.run(["redis-cli", "-s", socket, *command], capture_output=True, text=True).stdout.strip()


@contextmanager
def redis_server() -> Iterator[str]:
    with tempfile.TemporaryDirectory() as folder:
        socket = folder + "/redis"
        command = ["redis-server", "--port", "0", "--unixsocket", socket, "--dir", folder, "--save", ""]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as server:
            try:
                while redis_cli(socket, "ping") != "PONG":
                    if server.poll() is not None:
                        sys.exit("redis-server has not started")
                    time.sleep(0.05)
                yield socket
            finally:
                server.terminate()


def environment(name: str, seed: int, socket: str) -> Dict[str, str]:
    ending = ENDINGS[name]
    ignored = ("EVBUS_", "REDIS_", "PYTHONDONTWRITEBYTECODE")
    return {
        **{key: value for key, value in os.environ.items() if not key.startswith(ignored)},
        "LD_PRELOAD": str(BUILD / "jitter.so"),
        "JITTER_SEED": str(seed),
        "MALLOC_PERTURB_": "165",  # overwrites freed memory, so that its use is noticed
        "GLIBC_TUNABLES": "glibc.malloc.tcache_count=0",
        "EVBUS_LIBRARY": str(BUILD / "libevbus.so.0"),
        "EVBUS_REDIS_URL": "unix://" + (socket if ending.has_redis else "/nonexistent"),
        "EVBUS_KEY_PREFIX": f"{name}:{seed}:",
        "EVBUS_CHANNEL_PREFIX": f"{name}:{seed}:",
        "EVBUS_CLOSE_TIMEOUT": ending.close_timeout,
        "EVBUS_REDIS_CONNECT_TIMEOUT": "60s",
        "EVBUS_REDIS_PING_TIMEOUT": "60s",
        "LD_LIBRARY_PATH": str(BUILD),
        "LUA_PATH": f"{ROOT}/examples/lua/?.lua;;",
        "NODE_PATH": str(BUILD / "languages/node"),
        "PYTHONPATH": str(ROOT / "examples/python"),
        "PYTHONPYCACHEPREFIX": str(BUILD / "languages/python/cache"),
        "PYTHONFAULTHANDLER": "1",
    }


def find_fault(name: str, seed: int, socket: str) -> Optional[str]:
    ending = ENDINGS[name]
    language, _, way = name.partition("_")
    command, env = [*COMMANDS[language], way], environment(name, seed, socket)
    try:
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=PATIENCE)
    except subprocess.TimeoutExpired as hang:
        return f"it still runs after {PATIENCE} s\n{(hang.stderr or b'').decode()}"

    if done.returncode != ending.status:
        fault = f"its status is {done.returncode}, not {ending.status}"
    elif ending.handles and done.stdout.count("handled") != EVENTS:
        fault = f"it has handled {done.stdout.count('handled')} of {EVENTS} events"
    elif ending.stores and redis_cli(socket, "xlen", f"{name}:{seed}:history:{{0}}") != str(EVENTS):
        fault = "Redis lacks some of its events"
    elif not re.search(ending.logs, done.stderr):
        fault = f"it has not logged /{ending.logs}/"
    else:
        return None
    return f"{fault}\n{done.stderr}"


def select_runs() -> List[Tuple[str, int]]:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="the number of seeds")
    parser.add_argument("only", nargs="*", help="languages or endings")
    options = parser.parse_args()

    for unknown in set(options.only) - {*COMMANDS, *ENDINGS}:
        parser.error(f"{unknown} is unknown: choose ONLY from {' '.join([*COMMANDS, *ENDINGS])}")
    if options.seed < 1 or options.seeds < 1:
        parser.error("SEED and SEEDS must be positive")
    names = [name for name in ENDINGS if not options.only or {name, name.partition("_")[0]} & set(options.only)]
    return [(name, options.seed + offset) for offset in range(options.seeds) for name in names]


def main() -> int:
    runs = select_runs()
    jobs = int(os.environ.get("EVB_TEST_JOBS") or JOBS_PER_CPU * int(subprocess.check_output("pkgconfig/cpus.sh")))
    failed = 0
    with redis_server() as socket, ThreadPoolExecutor(jobs) as pool:
        for (name, seed), fault in zip(runs, pool.map(lambda run: find_fault(run[0], run[1], socket), runs)):
            if fault:
                failed += 1
                print(f"FAILED: make check-jitter ONLY={name} SEED={seed} SEEDS=1: {fault}", flush=True)
    print(f"{len(runs) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())

"""carry_program.py tool|gateway PROGRAM SAMPLE: see README.md."""
import base64
import json
import os
import re
import resource
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path

kind, program, sample = sys.argv[1], sys.argv[2], Path(sys.argv[3])
content, is_bytes = sample.read_bytes(), sample.name.startswith("bytes")


def run_tool(count: int) -> None:
    """Publishes to an empty history, and prints that."""
    port = os.environ["BENCH_PORT"]
    tool = [program, "--url", f"redis://127.0.0.1:{port}"]
    source = ["--bytes", "--count", str(count), "--file", str(sample)] if is_bytes else ["--lines"]
    subprocess.run(["redis-cli", "-p", port, "flushall"], stdout=subprocess.DEVNULL, check=True)
    subprocess.run([*tool, "pub", *source, "sample"], input=b"" if is_bytes else (content + b"\n") * count, check=True)
    printed = subprocess.check_output([*tool, "sub", "--json", "--since", "all", "--end", "sample"])
    assert printed.count(b"\n") == count


def run_gateway(count: int) -> None:
    """Without Redis, one client posts each event and another receives it as a Server-Sent Event."""
    body = b'{"type":"sample","payload":%s}' % (json.dumps(base64.b64encode(content).decode()).encode() if is_bytes
                                                else content)
    command = [program, "--listen", "127.0.0.1:0", "--set", "bus.mode=local-only"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as gateway:
        try:
            address = next(filter(None, (re.search(r"127\.0\.0\.1:\d+", line) for line in gateway.stdout or ())))[0]
            poster, listener = HTTPConnection(address), HTTPConnection(address)
            listener.request("GET", "/events?type=sample")
            events = (line for line in listener.getresponse() if line.startswith(b"data: {"))
            for _ in range(count):
                poster.request("POST", "/api/events/publish", body, {"Content-Type": "application/json"})
                response = poster.getresponse()
                assert response.read() and response.status == 201 and len(next(events)) > len(content)
        finally:
            gateway.kill()


events = min(20_000_000 // len(content), 20000 if kind == "tool" else 3000)
(run_tool if kind == "tool" else run_gateway)(events)
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print("cpu_ns", (usage.ru_utime + usage.ru_stime) * 1e9 / events)

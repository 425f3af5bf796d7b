import json
import os
import subprocess
import sys
import time
from base64 import b64decode
from contextlib import contextmanager
from pathlib import Path

RECIPES = Path(__file__).parent.parent
PROGRAM = os.environ.get("TIERQ_BIN", "tierq")


def wait_for(reached):
    deadline = time.monotonic() + 120
    while not (result := reached()):
        assert time.monotonic() < deadline, "the state was not reached"
        time.sleep(0.03)
    return result


def cli(line):
    command = [PROGRAM, *line.split(), "--timeout", "1m"]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def create(queue, flags=""):
    cli(f"queue create {queue} {flags}")
    cli(f"group create {queue} workers --lease 1h")


@contextmanager
def running(program, *args):
    """Run a recipe's program, and end it with SIGKILL."""
    with subprocess.Popen([sys.executable, RECIPES / program, *args]) as process:
        try:
            yield
            assert process.poll() is None
        finally:
            process.kill()


def stored(queue):
    """Return the payloads of all messages in a queue."""
    return [json.loads(row["body"]) for row in json.loads(cli(f"browse {queue} --limit 20000 --json"))]


def receive(tq, queue):
    request = {"queue": queue, "group": "workers", "maxMessages": 100, "waitMs": 500, "forward": True}
    return [json.loads(b64decode(m["body"])) for m in tq.call("GroupService", "Receive", request).get("messages", [])]

"""situation.py is the worker of TestSituations in Python. See goSituation."""

import os
import signal
import subprocess
import time

import tierq

gate = os.environ["GATE"]


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def run(job):
    name, action = job.payload.split()
    say("started", name, job.attempt, job.id, job.idempotency_key)
    if action == "child" and not os.path.exists(gate):
        subprocess.run(["sh", "-c", "echo child $$; exec sleep 600"], check=True)
    if action == "fail" and not os.path.exists(gate):
        raise RuntimeError("no such account")  # the failing line
    while not os.path.exists(gate):
        time.sleep(0.05)
    if action == "crash":
        time.sleep(0.1)
        os.kill(os.getpid(), signal.SIGKILL)
    time.sleep(0.4)
    say("done", name)


worker = tierq.Worker(
    tierq.Client(),
    os.environ["QUEUE"],
    group="workers",
    concurrency=16,
    timeout=int(os.environ["TIME_LIMIT_MS"]) / 1000,
    unknown_kind_delay=0.5,
    unknown_kind_timeout=int(os.environ["UNKNOWN_KIND_MS"]) / 1000,
)
worker.kind(os.environ["KIND"])(run)
worker.run()

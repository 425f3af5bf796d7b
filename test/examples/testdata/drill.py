"""drill.py produce|work QUEUE is the drill's program in Python. See goDrill."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import tierq

role, queue = sys.argv[1:]
tq = tierq.Client()


def say(event, name):
    os.write(1, f"{event} {name}\n".encode())


def enqueue(line):
    name, seconds, key = line.split()
    tq.enqueue(queue, "drill", f"{name} {seconds} {key}", key=key)
    say("confirmed", name)


def run(job):
    name, seconds, key = job.payload.split()
    if os.path.exists(f"{os.environ['DRILL_LIMITS']}/{key}"):
        say("held", name)
        raise tierq.Hold(1, "key")
    say("started", name)
    time.sleep(float(seconds))
    say("done", name)


if role == "produce":
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(enqueue, sys.stdin))
else:
    worker = tierq.Worker(tq, queue, group="workers", concurrency=32, timeout=600)
    worker.kind("drill")(run)
    worker.run()

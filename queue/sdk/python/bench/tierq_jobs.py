"""tierq_jobs.py N enqueues N no-op jobs in BENCH_QUEUE, runs them, and prints both rates as JSON."""

import json
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import tierq

CONCURRENCY = 64
PAYLOAD = {"text": "x" * 90}


def enqueue(tq: tierq.Client, queue: str, count: int) -> float:
    """Make one call for each job, because Celery has no batches."""
    start = time.perf_counter()
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        list(pool.map(lambda _: tq.enqueue(queue, "noop", PAYLOAD), range(count)))
    return count / (time.perf_counter() - start)


def unfinished(tq: tierq.Client, queue: str) -> int:
    groups = tq.call("GroupService", "ListGroups", {"queue": queue}, idempotent=True)["groups"]
    return sum(int(group.get("unfinished", 0)) for group in groups if group["name"] == "workers")


def drain(tq: tierq.Client, queue: str, count: int) -> float:
    worker = tierq.Worker(tq, queue, group="workers", concurrency=CONCURRENCY)
    worker.kind("noop")(lambda job: None)
    thread = threading.Thread(target=worker.run, daemon=True)
    start = time.perf_counter()
    thread.start()
    while unfinished(tq, queue):
        if not thread.is_alive():
            sys.exit("the worker has ended")
        time.sleep(0.02)
    elapsed = time.perf_counter() - start
    worker.stop()
    thread.join()
    return count / elapsed


if __name__ == "__main__":
    args = tierq.Client(), os.environ["BENCH_QUEUE"], int(sys.argv[1])
    print(json.dumps({"enqueue_per_s": round(enqueue(*args)), "jobs_per_s": round(drain(*args))}))

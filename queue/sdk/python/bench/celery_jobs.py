"""celery_jobs.py N does what tierq_jobs.py does, with Celery on REDIS_URL and late acks.

The default pool is solo, which runs one job at a time and has the least overhead for no-op jobs.
BENCH_CELERY_FLAGS selects another, such as "--pool threads", which then has a concurrency of 64.
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from celery import Celery

CONCURRENCY = 64
PAYLOAD = {"text": "x" * 90}
FLAGS = os.environ.get("BENCH_CELERY_FLAGS", "--pool solo")
QUEUE = f"celery-{os.environ['BENCH_QUEUE']}"
UNACKED = f"{QUEUE}-unacked"

app = Celery(broker=os.environ["REDIS_URL"])
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    task_ignore_result=True,
    task_default_queue=QUEUE,
    worker_concurrency=CONCURRENCY,
    worker_enable_remote_control=False,
    broker_pool_limit=CONCURRENCY,
    broker_transport_options={"unacked_key": UNACKED},
)


def noop(payload: object) -> None:
    pass


task = app.task(noop, name="noop")


def enqueue(count: int) -> float:
    app.finalize()
    start = time.perf_counter()
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        list(pool.map(lambda _: task.delay(PAYLOAD), range(count)))
    return count / (time.perf_counter() - start)


def wait(worker: subprocess.Popen[bytes], condition: Callable[[], bool]) -> float:
    while not condition():
        if worker.poll() is not None:
            sys.exit("the worker has ended")
        time.sleep(0.02)
    return time.perf_counter()


def drain(count: int) -> float:
    """The time runs from the first delivery to the last ack, so the start of the worker does not count."""
    store = redis.Redis.from_url(os.environ["REDIS_URL"])
    command = f"-m celery -q -A celery_jobs worker --without-gossip --without-mingle --without-heartbeat {FLAGS}"
    with subprocess.Popen([sys.executable, *command.split()], cwd=Path(__file__).parent, stdout=sys.stderr) as worker:
        try:
            start = wait(worker, lambda: store.llen(QUEUE) < count)
            return count / (wait(worker, lambda: not store.exists(QUEUE, UNACKED)) - start)
        finally:
            worker.terminate()


if __name__ == "__main__":
    jobs = int(sys.argv[1])
    print(json.dumps({"enqueue_per_s": round(enqueue(jobs)), "jobs_per_s": round(drain(jobs))}))

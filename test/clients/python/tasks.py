"""A Celery application. `celery -A tasks worker` works; `python tasks.py N` sends N tasks."""

import os
import sys
from urllib.parse import urlsplit

from celery import Celery, Task

app = Celery("tasks", broker=f"sqs://{urlsplit(os.environ['AWS_ENDPOINT_URL']).netloc}")
app.conf.update(
    broker_transport_options={"is_secure": False, "region": os.environ["AWS_REGION"], "wait_time_seconds": 1},
    task_acks_late=True,
    worker_prefetch_multiplier=20,
    worker_redirect_stdouts=False,
)


@app.task(name="report", bind=True)
def report(task: Task, number: int) -> None:
    """Prints its number. Every tenth task first asks for a retry, which is a new message."""
    if number % 10 == 0 and task.request.retries == 0:
        raise task.retry(countdown=0)
    os.write(1, f"{number}\n".encode())


if __name__ == "__main__":
    for n in range(int(sys.argv[1])):
        report.delay(n)

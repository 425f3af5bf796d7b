"""failing.py is a worker that fails each attempt at another line. See TestStacksInTheConsole."""

import os

import tierq

worker = tierq.Worker(tierq.Client(), os.environ["FAILING_QUEUE"], group="workers")


@worker.kind("failing")
def failing(job):
    if job.attempt == 1:
        raise ValueError("the first failure")
    raise KeyError("the second failure")


worker.run()

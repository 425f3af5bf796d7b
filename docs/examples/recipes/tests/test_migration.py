import json
import os
import threading
from contextlib import closing
from http.client import HTTPConnection

import tierq

from drained import sqs_backlog, wait_until_drained
from support import cli, create, wait_for


def sqs(action, **request):
    """Call the old broker, for which TierQ's own SQS API stands in."""
    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    with closing(HTTPConnection(os.environ["TIERQ_ADDR"], timeout=60)) as connection:
        connection.request("POST", "/", json.dumps(request), headers)
        response = connection.getresponse()
        assert response.status == 200, response.read()
        return json.loads(response.read() or "{}")


def old_worker(url, done):
    """Take one step at a time, and yield the backlog after each step."""

    def backlog():
        return sqs_backlog(sqs("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])["Attributes"])

    while True:
        for message in sqs("ReceiveMessage", QueueUrl=url, VisibilityTimeout=600).get("Messages", []):
            yield from (backlog() for _ in range(5))  # a long job
            done.append(int(message["Body"]))
            sqs("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        yield backlog()


def test_new_jobs_run_after_all_old_jobs(tq):
    url, done = sqs("CreateQueue", QueueName="old")["QueueUrl"], []
    create("new", "--ordering key")
    cli("group pause new workers")
    worker = tierq.Worker(tq, "new", group="workers", concurrency=4)
    worker.kind("step")(lambda job: done.append(job.payload))
    thread = threading.Thread(target=worker.run)
    thread.start()
    try:
        for n, delay in enumerate([0, 0, 2]):
            sqs("SendMessage", QueueUrl=url, MessageBody=str(n), DelaySeconds=delay)
        for n in (3, 4, 5):
            tq.enqueue("new", "step", n, key="a")
        steps = old_worker(url, done)
        wait_until_drained(lambda: next(steps), checks=3, interval=0.02)
        assert sorted(done) == [0, 1, 2]
        cli("group resume new workers")
        wait_for(lambda: len(done) >= 6)
    finally:
        worker.stop()
        thread.join()
    assert done[3:] == [3, 4, 5]


def test_a_count_that_lags_does_not_end_the_wait():
    counts = iter([0, 0, 1, 0, 0, 0, 9])
    wait_until_drained(lambda: next(counts), checks=3, interval=0)
    assert list(counts) == [9]

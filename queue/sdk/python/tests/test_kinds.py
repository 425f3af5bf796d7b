"""A kind's own attempts, backoff and payload."""

import logging
from datetime import datetime, timezone
from decimal import Decimal
from uuid import UUID

import pydantic
import pydantic_core
import pytest
from support import Queue, running, until

from tierq import Client, Hold, Message, Retry, Worker


def fail(job):
    raise OSError(f"attempt {job.attempt} of {job.max_attempts}")


def worker_of(queue, client, handler, **options):
    worker = Worker(client, queue.name, group="g")
    worker.kind("k", **options)(handler)
    return worker


@pytest.mark.parametrize("backoff", [[0.001, 0.002], lambda attempt: min(attempt, 2) / 1000])
def test_a_kind_has_its_own_attempts_and_backoff(tq, proxy, backoff, caplog):
    queue = Queue(tq, maxAttempts=9, backoffBaseMs=3_600_000)
    (job,) = queue.put(0)
    with running(worker_of(queue, proxy.tq, fail, attempts=4, backoff=backoff)):
        queue.wait(dead=1)
    assert [request["delayMs"] for request in proxy.requests("Nack")] == [1, 2, 2]
    assert queue.history(job)[2:] == [("failed", "OSError: attempt 3 of 4"), ("rejected", "OSError: attempt 4 of 4")]
    assert [record.levelno for record in caplog.records] == [logging.WARNING] * 3 + [logging.ERROR]


def test_the_groups_limit_holds_and_its_backoff_replaces_a_broken_one(tq, caplog):
    queue = Queue(tq, maxAttempts=2, backoffBaseMs=1)
    queue.put(0)
    with running(worker_of(queue, tq, fail, attempts=5, backoff=lambda attempt: "soon")):
        queue.wait(dead=1)
    assert queue.reasons() == ["OSError: attempt 2 of 2"]
    assert "backoff: use a number of seconds" in caplog.text


def test_a_retry_keeps_its_delay_and_a_hold_uses_no_attempt_of_the_kind(tq, proxy):
    queue, signals = Queue(tq, maxAttempts=9), [Hold(0), Retry(0.003), Hold(0), Retry(3600, "again")]
    queue.put(0)

    def handler(job):
        raise signals.pop(0)

    with running(worker_of(queue, proxy.tq, handler, attempts=2, backoff=3600)):
        queue.wait(dead=1)
    assert ([request["delayMs"] for request in proxy.requests("Nack")], queue.reasons()) == ([3], ["again"])


def test_a_job_whose_attempts_are_used_up_does_not_run(tq):
    queue, runs = Queue(tq, maxAttempts=9), []
    queue.put(0)
    (message,) = queue.receive(waitMs=10_000)
    queue.call("Nack", receipts=[message["receipt"]], delayMs=0, reason="crashed")
    with running(worker_of(queue, tq, runs.append, attempts=1)):
        queue.wait(dead=1)
    assert (runs, queue.reasons()) == ([], ["the kind's attempts (1) are used up: crashed"])


@pytest.mark.parametrize(
    "options", [{"attempts": 0}, {"backoff": []}, {"backoff": [-1]}, {"backoff": "1s"}, {"validator": lambda: 0}]
)
def test_bad_options_of_a_kind_are_named(options):
    with pytest.raises((TypeError, ValueError), match=f"^{next(iter(options))}: use"):
        Worker(Client(), "q").kind("k", **options)


class Order(pydantic.BaseModel):
    id: UUID
    total: Decimal
    at: datetime


def test_a_model_arrives_as_it_was_sent_and_a_bad_one_is_rejected(tq, host):
    queue, orders = Queue(tq, maxAttempts=5), []
    order = Order(id=UUID(int=7), total=Decimal("0.10"), at=datetime.now(timezone.utc))
    with Client(host.addr, encoder=pydantic_core.to_jsonable_python) as client:
        client.publish(queue.name, [client.message("k", order), client.message("k", {"id": 1})])
    with running(worker_of(queue, tq, lambda job: orders.append(job.payload), validator=Order.model_validate)):
        until(lambda: orders and queue.reasons())
    assert orders == [order]
    assert queue.reasons()[0].startswith("the payload is not valid: ValidationError: 3 validation errors for Order id")


def test_a_decoder_reverses_the_encoder_and_a_validators_outage_is_retried(tq, host):
    queue, payloads, outages = Queue(tq, maxAttempts=2, backoffBaseMs=1), [], [OSError("down")]

    def validate(payload):
        if outages:
            raise outages.pop()
        return payload

    codec = {"encoder": lambda value: {"$set": [*value]}, "decoder": lambda o: set(o["$set"]) if "$set" in o else o}
    with Client(host.addr, **codec) as client:
        client.enqueue(queue.name, "k", {"tags": {1, 2}})
        with running(worker_of(queue, client, lambda job: payloads.append(job.payload), validator=validate)):
            until(lambda: payloads)
    assert payloads == [{"tags": {1, 2}}]


@pytest.mark.parametrize(
    ("payload", "advice"),
    [
        ({"a": [0, {1}]}, r"at payload\['a'\]\[1\]: convert it, or give the Client an encoder"),
        ([float("nan")], r"at payload\[0\]"),
        ({"a": {1: "x", "1": "y"}}, r"two keys of payload\['a'\] have the same JSON form"),
        ({None: 0, "null": 1}, "two keys of payload "),
    ],
)
def test_a_payload_that_would_lose_content_is_refused(payload, advice):
    with pytest.raises((TypeError, ValueError), match=advice):
        Message.job("k", payload)


def test_keys_that_become_text_are_reported(caplog):
    Message.job("k", {"7": 0})
    assert not caplog.records
    assert Message.job("k", {"by_id": {7: 0}}).body == b'{"by_id":{"7":0}}'
    assert "the handler gets the keys of payload['by_id'] as str" in caplog.text

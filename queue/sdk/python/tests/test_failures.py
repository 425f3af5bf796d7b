"""Each failure can be read: in the log, and in the job's history."""

import asyncio
import json
import logging
import os
import sys
from datetime import timedelta

import pytest
from support import Queue, running, until

from tierq import Error, Reject, Retry
from tierq._failure import detail_of
from tierq._outcome import nack, requested_outcome


def caused(error, cause):
    error.__cause__ = cause
    return error


def charge(job):
    try:
        raise ConnectionError("the bank is down")
    except ConnectionError as error:
        raise RuntimeError("payment failed") from error


def test_a_failure_reaches_the_log_and_the_history_with_its_cause(tq, proxy, caplog):
    queue = Queue(tq, 2, maxAttempts=2, backoffBaseMs=1)
    (job,) = queue.put({"cents": 5}, key="a", priority=2, ttl=3600)
    with running(queue.worker(charge, proxy.tq, consumer="me")):
        queue.wait(dead=1)
    reason = "RuntimeError: payment failed: ConnectionError: the bank is down"
    status = tq.get_job(job.id)
    assert (status.id, status.state, status.partition, status.address) == (job.id, "dead", job.partition, job.address)
    assert (status.groups["g"].state, status.groups["g"].attempts, status.groups["g"].reason) == ("dead", 2, reason)
    assert [(a.attempt, a.outcome, a.reason, a.consumer, a.queue, a.group) for a in status.history] == [
        (number, "failed", reason, "me", queue.name, "g") for number in (1, 2)
    ]
    last, message = status.history[1], status.message
    assert 'raise ConnectionError("the bank is down")' in last.detail
    assert f'test_failures.py", line {charge.__code__.co_firstlineno + 4}, in charge' in last.detail
    assert timedelta(0) < last.duration < timedelta(minutes=5)
    assert abs(last.started_at - message.published_at) < timedelta(minutes=5) < message.expires_at - last.started_at
    assert (message.kind, json.loads(message.body), message.key, message.priority) == ("k", {"cents": 5}, "a", 2)
    assert asyncio.run(tq.get_job_async(status.idempotency_key)) == status
    assert proxy.requests("Nack")[0]["worker"].endswith(f"-{os.getpid()}")

    records = [record for record in caplog.records if record.exc_info]
    assert [(r.levelno, r.job, r.exc_info[0]) for r in records] == [
        (level, job.id, RuntimeError) for level in (logging.WARNING, logging.ERROR)
    ]
    assert logging.Formatter().format(records[1]).endswith(f"has failed: {reason!r}\n{last.detail}")


def test_a_lookup_follows_a_job_to_its_dead_letter_queue(tq):
    letters, jobs = Queue(tq), []
    queue = Queue(tq, deadLetterQueue=letters.name)
    (job,) = queue.put(0)

    def reject(job):
        jobs.append(job)
        raise Reject("no")

    with running(queue.worker(reject)):
        until(lambda: tq.get_job(job.id).state == "moved")
    status = tq.get_job(job.id)
    (letter,) = status.current
    assert (status.moved_to, letter.queue) == ((letter.id,), letters.name)
    assert [(attempt.outcome, attempt.reason) for attempt in letter.history] == [("rejected", "no")]
    assert "in reject" in letter.history[0].detail
    with running(letters.worker(jobs.append)):
        until(lambda: tq.get_job(letter.id).state == "finished")
    assert jobs[1].id == letter.id
    assert jobs[1].idempotency_key == jobs[0].idempotency_key


def test_a_lookup_refuses_what_is_no_job(tq, queue):
    with pytest.raises(Error, match="UNKNOWN_MESSAGE"):
        tq.get_job(f"{queue.name}/0/99")
    with pytest.raises(ValueError, match="id: use QUEUE/PARTITION/ADDRESS"):
        tq.get_job("17")
    with pytest.raises(TypeError, match="id: use a str"):
        tq.get_job(17)


class Hostile(Exception):
    def __str__(self):
        raise SystemExit

    def __bool__(self):
        raise SystemExit


def circle():
    first = KeyError("a")
    return caused(first, caused(OSError("b"), first))


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (lambda: caused(ValueError("a"), caused(OSError("b"), TimeoutError())), "ValueError: a: TimeoutError"),
        (lambda: caused(ValueError("cannot read: b"), OSError("b")), "ValueError: cannot read: b"),
        (lambda: caused(ValueError("é" * 9999), OSError("b")), "ValueError: " + "é" * 115 + ": OSError: b"),
        (lambda: caused(Reject("no"), KeyError("to")), "no: KeyError: 'to'"),
        (lambda: caused(Retry(1), caused(ValueError("a"), OSError("b"))), "ValueError: a: OSError: b"),
        (lambda: caused(ValueError("a"), Hostile()), "ValueError: a: Hostile"),
        (Hostile, "Hostile"),
        (circle, "KeyError: 'a'"),
    ],
)
def test_a_reason_names_the_root_cause(make, reason):
    error = make()
    outcome = requested_outcome(error) or nack(error, "")
    assert outcome.reason == reason
    assert type(error).__name__ in outcome.detail


@pytest.mark.skipif(sys.version_info < (3, 11), reason="ExceptionGroup is new in 3.11")
def test_a_detail_has_each_exception_of_a_group():
    group = ExceptionGroup("both", [Reject("no"), caused(ValueError("a"), OSError("b"))])  # noqa: F821
    outcome = nack(group, "")
    assert (requested_outcome(group), outcome.reason) == (None, "ValueError: a: OSError: b")
    assert all(text in outcome.detail for text in ("Reject: no", "ValueError: a", "OSError: b"))


def test_a_long_detail_keeps_both_ends():
    detail = detail_of(ValueError("first\ud800" + "😀" * 1_000_000 + "last"))
    assert 8100 < len(detail.encode()) <= 8192
    assert detail.startswith("ValueError: first?😀")
    assert detail.endswith("😀last")

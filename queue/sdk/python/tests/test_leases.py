import asyncio
import time

import pytest
from support import Queue, lose_response, running, until


def test_handlers_that_block_for_one_and_a_half_leases_run_once(tq):
    """The async handler blocks the application's own loop. The worker stops meanwhile, so this covers the drain."""
    queue, started = Queue(tq, 2, leaseMs=4000), []

    def block(job):
        started.append(job.kind)
        until(lambda: len(started) == 2)
        worker.stop()
        time.sleep(6)

    worker = queue.worker(block, concurrency=4)

    @worker.kind("async")
    async def block_the_loop(job):
        block(job)

    queue.put(0)
    tq.enqueue(queue.name, "async")
    asyncio.run(worker.run_async())
    assert (sorted(started), queue.count("acked"), queue.count("deadTotal")) == (["async", "k"], 2, 0)


def test_a_lost_lease_cancels_its_job(tq, caplog):
    queue, jobs = Queue(tq, maxAttempts=2), []
    queue.put(0)
    with running(queue.worker(lambda j: jobs.append(j) or (j.cancelled.wait() and j.raise_if_cancelled()), lease=4)):
        until(lambda: jobs)
        (claimed,) = until(lambda: queue.call("ClaimIdle", consumer="other", leaseMs=600_000).get("messages"))
        until(jobs[0].cancelled.is_set)
    assert "the lease is lost" in caplog.text
    assert "code" not in queue.call("Ack", receipts=[claimed["receipt"]])["results"][0]


def test_a_job_that_comes_again_keeps_its_running_handler(tq, proxy, gate):
    queue, jobs, receipts = Queue(tq, leaseMs=600_000), [], []

    def note(forward):
        status, response = forward()
        receipts.extend(message["receipt"] for message in response.get("messages", []))
        return status, response

    proxy.faults["Receive"] = [note] * 1000
    queue.put("long")
    with running(
        queue.worker(lambda j: jobs.append(j.payload) or (j.payload and gate.wait()), proxy.tq, concurrency=2)
    ):
        until(lambda: jobs)
        queue.call("Release", receipts=receipts)
        until(lambda: len(receipts) == 2)
        queue.put("")
        queue.wait(acked=1)
        gate.set()
        queue.wait(acked=2)
    assert jobs == ["long", ""]


def test_a_job_goes_on_if_its_lease_is_too_old_to_be_extended(tq, proxy):
    def shorten(forward):
        status, response = forward()
        for message in response.get("messages", []):
            message["leaseMs"] = "1000"
        return status, response

    def handle(job):
        until(lambda: job.cancelled.is_set() or len(proxy.requests("Extend")) >= 2)
        job.raise_if_cancelled()

    too_old = {"code": 12, "name": "INVALID_ARGUMENT", "class": "permanent", "effect": "EFFECT_NONE"}
    proxy.faults["Receive"] = [shorten] * 1000
    proxy.faults["Extend"] = [lambda _: (200, {"results": [too_old]})] * 1000
    queue = Queue(tq, leaseMs=600_000)
    queue.put(0)
    with running(queue.worker(handle, proxy.tq)):
        queue.wait(acked=1)


def test_an_ack_is_repeated_until_it_is_confirmed(queue, proxy):
    def refuse(name, error_class):
        return lambda _: (200, {"results": [{"code": 1, "name": name, "class": error_class, "effect": "EFFECT_NONE"}]})

    proxy.faults["Ack"] = [refuse("NOT_OWNER", "ask-again"), refuse("SKIPPED", "nothing-to-do"), lose_response]
    queue.put(0)
    with running(queue.worker(lambda job: None, proxy.tq)):
        until(lambda: proxy.requests("Ack"))
    assert len(proxy.requests("Ack")) >= 4
    assert queue.count("acked") == 1


def test_unconfirmed_acks_are_bounded_and_gathered(queue, proxy, gate, monkeypatch):
    monkeypatch.setattr("tierq._leases._RECENT", 3600)
    jobs = []
    proxy.faults["Ack"] = [lambda forward: gate.is_set() and forward()] * 1000
    queue.put(*range(50))
    with running(queue.worker(jobs.append, proxy.tq, concurrency=4)):
        until(lambda: len(jobs) >= 12 and len(proxy.requests("Ack")) >= 10)
        assert len(jobs) == 12
        gate.set()
        queue.wait(acked=50)
    assert max(len(request["receipts"]) for request in proxy.requests("Ack")) > 1


@pytest.mark.parametrize("claimed", [False, True])
def test_a_late_response_is_used_unless_another_worker_has_the_job(tq, proxy, gate, monkeypatch, claimed):
    monkeypatch.setattr("tierq._receiver._OVERDUE", 0.3)
    queue, jobs = Queue(tq, maxAttempts=2 if claimed else 1), []

    def delay(forward):
        response = forward()
        if response[1].get("messages"):
            gate.wait()
        return response

    proxy.faults["Receive"] = [delay] * 1000
    queue.put("late")
    with running(queue.worker(lambda job: jobs.append(job.payload), proxy.tq, concurrency=2)):
        queue.wait(inFlight=1)
        polls = len(proxy.requests("Receive"))
        until(lambda: len(proxy.requests("Receive")) > polls)
        if claimed:
            until(lambda: queue.call("ClaimIdle", consumer="other").get("messages"))
        gate.set()
        until(lambda: proxy.requests("Extend"))
        queue.put("next")
        queue.wait(acked=1 if claimed else 2)
    assert sorted(jobs) == (["next"] if claimed else ["late", "next"])


def test_a_handler_that_misses_the_loss_of_its_lease_does_not_use_up_the_attempts(tq, proxy, gate, monkeypatch):
    monkeypatch.setattr("tierq._attempts.STUCK_AFTER", 0)
    queue, jobs = Queue(tq, maxAttempts=2, leaseMs=4000), []
    queue.put(0)
    with running(queue.worker(lambda job: jobs.append(job) or gate.wait(), proxy.tq, concurrency=2)):
        until(lambda: jobs)
        (claimed,) = until(lambda: queue.call("ClaimIdle", consumer="other", leaseMs=600_000).get("messages"))
        until(jobs[0].cancelled.is_set)
        extends = len(proxy.requests("Extend"))
        queue.call("Release", receipts=[claimed["receipt"]])
        until(lambda: len(proxy.requests("Extend")) > extends or queue.count("dead"))
        assert (len(jobs), queue.count("dead")) == (1, 0)
        gate.set()
        queue.wait(acked=1)

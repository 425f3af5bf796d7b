"""A job pays only for its own failures."""

import pytest
from support import PATIENCE, Queue, background, running, until

from tierq import Message


def test_an_unknown_kind_uses_no_attempt_and_no_rate_token(tq, caplog):
    queue, attempts = Queue(tq, limits={"ratePerKey": {"count": 1, "periodMs": 86_400_000}}), []
    job = tq.enqueue(queue.name, "new\n", key="a")
    with running(queue.worker(print, unknown_kind_delay=0)):
        assert until(lambda: queue.history(job)) == [("unhandled", 'unknown kind "new\\n"')]
        canary = queue.worker(print)
        canary.kind("new\n")(lambda job: attempts.append(job.attempt))
        with running(canary):
            queue.wait(acked=1)
    assert attempts == [1]
    assert {record.job for record in caplog.records if "unknown kind" in record.getMessage()} == {job.id}


def test_an_unknown_kind_becomes_a_dead_letter_after_its_timeout(tq):
    queue = Queue(tq, maxAttempts=1000)
    tq.publish(queue.name, Message.job("new"))
    with running(queue.worker(print, unknown_kind_delay=0.1, unknown_kind_timeout=0.3)):
        assert 'unknown kind "new"' in until(queue.reasons)[0]


@pytest.mark.parametrize("draining", [False, True])
def test_a_late_success_finishes_a_dead_letter(queue, proxy, gate, draining):
    queue.put(0)
    worker = queue.worker(lambda job: gate.wait(), proxy.tq, timeout=0.05, drain=PATIENCE)
    result = background(worker.run)
    queue.wait(dead=1)
    if draining:
        worker.stop()
        until(lambda: worker._coordinator._receiver.open_calls == 0)
    gate.set()
    queue.wait(dead=0, unfinished=0)
    worker.stop()
    result.result(PATIENCE)


def test_a_redelivery_behind_a_stuck_handler_uses_no_attempt_and_no_place(tq, gate):
    queue, started = Queue(tq, maxAttempts=2, backoffBaseMs=1), []
    (slow,) = queue.put("slow")
    worker = queue.worker(lambda job: started.append(job.payload) or gate.wait(), timeout=0.05)
    worker.kind("quick", timeout=PATIENCE)(lambda job: None)
    with running(worker):
        until(lambda: [outcome for outcome, _ in queue.history(slow)] == ["failed", "unhandled"])
        tq.enqueue(queue.name, "quick")
        queue.wait(acked=1)
        gate.set()
        queue.wait(acked=2)
    assert (started, queue.count("deadTotal")) == (["slow"], 0)


def test_a_job_does_not_run_again_if_the_host_refuses_its_late_ack(tq, proxy, gate, monkeypatch, caplog):
    monkeypatch.setattr("tierq._attempts._STUCK_DELAY", 0)
    refusal = {"code": 0x23, "name": "UNKNOWN_DELIVERY", "class": "nothing-to-do", "effect": "EFFECT_NONE"}
    proxy.faults["Ack"] = [lambda _: (200, {"results": [refusal]})]
    queue, started = Queue(tq, maxAttempts=2, backoffBaseMs=1), []
    queue.put(0)
    with running(queue.worker(lambda job: started.append(job) or gate.wait(), proxy.tq, timeout=0.05)):
        until(lambda: "an earlier run of the job" in caplog.text)
        gate.set()
        queue.wait(acked=1)
    assert len(started) == 1


def test_a_success_after_a_lost_lease_finishes_the_job(tq):
    queue, jobs = Queue(tq, maxAttempts=2), []
    queue.put(0)
    with running(queue.worker(lambda job: jobs.append(job) or job.cancelled.wait(), lease=3)):
        until(lambda: jobs)
        until(lambda: queue.call("ClaimIdle", consumer="other", leaseMs=600_000).get("messages"))
        queue.wait(acked=1)

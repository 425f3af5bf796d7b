import asyncio
import gc
import logging
import math
import sys
import threading
import time

import pytest
from support import PATIENCE, Queue, background, running, until

from tierq import Error, Hold, Job, Message, Reject, Release, Retry, StuckError, Worker
from tierq._leases import Lease
from tierq._threads import Inbox


def as_async(handler):
    async def call(job):
        await asyncio.sleep(0)
        handler(job)

    return call


def test_a_job_has_its_facts_in_each_attempt(tq):
    queue, jobs = Queue(tq, 3, maxAttempts=2, backoffBaseMs=3_600_000), []
    (stored,) = queue.put({"to": "Åda", "n": 2**63}, key=b"\xff\n", priority=3, headers={"h": "é", "empty": ""})

    def handle(job):
        jobs.append(job)
        if job.attempt == 1:
            raise Retry(0) from OSError("busy")

    with running(queue.worker(handle)):
        queue.wait(acked=1)
    assert [(j.id, j.attempt, j.last_failure) for j in jobs] == [(stored.id, 1, ""), (stored.id, 2, "OSError: busy")]
    assert (jobs[1].payload, jobs[1].key, jobs[1].priority) == ({"to": "Åda", "n": 2**63}, "\udcff\n", 3)
    assert {j.idempotency_key for j in jobs} == {f"{stored.id}@{round(jobs[0].published_at.timestamp() * 1000)}"}
    assert jobs[1].headers == {"kind": "k", "h": "é", "empty": ""}


@pytest.mark.parametrize("wrap", [lambda h: h, as_async, lambda h: lambda job: as_async(h)(job)])
def test_outcomes(queue, wrap, caplog):
    failures = [ValueError("a\n\x1b"), SystemExit(3), Reject("\ud800x" + "é" * 999), asyncio.CancelledError()]
    errors = dict(enumerate([*failures, Release(), Hold(0.01), Hold(0.01, "key"), Hold(-1, "group")]))
    queue.put(*errors, key="secret")

    def handle(job):
        if job.payload in errors:
            raise errors.pop(job.payload)

    with running(queue.worker(wrap(handle), concurrency=4)):
        queue.wait(acked=4, dead=4)
    assert queue.reasons() == ["ValueError: a \x1b", "SystemExit: 3", "?x" + "é" * 126, "CancelledError"]
    logged = "".join(map(logging.Formatter().format, caplog.records))
    assert "in handle" in logged
    assert "the host has adjusted a Release" in logged
    assert "secret" not in logged
    assert "\x1b" not in logged


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup is new in 3.11")
def test_an_outcome_passes_through_a_task_group(queue):
    async def reject():
        raise Reject("inner")

    async def handle(job):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(reject())

    queue.put(0)
    with running(queue.worker(handle)):
        assert until(queue.reasons) == ["inner"]


def test_messages_that_reach_no_handler(tq):
    queue, jobs = Queue(tq, maxAttempts=2), []
    bad = [Message(body, headers={"kind": "k"}) for body in (b"", b"{", b"NaN", b"[" * 500_000)]
    tq.publish(queue.name, [b"{}", *bad, Message.job("new")])
    with running(queue.worker(jobs.append, unknown_kind_delay=3600)):
        queue.wait(dead=5, inFlight=0, unfinished=1)
    causes = [reason.split(":")[0] for reason in queue.reasons()]
    assert causes == ["the message has no kind", *["the payload does not decode"] * 4]
    assert jobs == []


def test_a_hold_stops_its_key_before_the_next_job_starts(tq):
    queue, keys = Queue(tq, fair=True), []
    queue.put(1, 2, 3, key="slow")

    def handle(job):
        keys.append(job.key)
        if job.key == "slow":
            raise Hold(math.inf, "key")

    with running(queue.worker(handle)):
        until(lambda: keys)
        queue.put(4, key="other")
        queue.wait(acked=1)
    assert (keys, queue.count("dead")) == (["slow", "other"], 0)


def test_a_worker_fills_its_places_and_takes_no_more(queue, proxy, gate):
    started = []
    queue.put(*range(20), key="no key order")
    with running(queue.worker(lambda job: started.append(job) or gate.wait(), proxy.tq, concurrency=5)):
        until(lambda: len(started) == 5)
        assert queue.count("inFlight") == 5
        gate.set()
        queue.wait(acked=20)
    assert not any("leaseMs" in request for request in proxy.requests("Receive"))
    assert [request.get("leaving") for request in proxy.requests("Release")] == [
        proxy.requests("Receive")[0]["consumer"]
    ]


def test_keys_keep_their_order(tq):
    queue, seen = Queue(tq, 3, {"ordering": "ORDERING_KEY"}, keyBatches=True), {key: [] for key in "abcde"}
    tq.publish(queue.name, [Message.job("k", n, key=key) for n in range(20) for key in seen])
    with running(queue.worker(lambda job: seen[job.key].append(job.payload), concurrency=16)):
        queue.wait(acked=100)
    assert list(seen.values()) == [list(range(20))] * 5


@pytest.mark.parametrize("handler", [lambda job: None, as_async(lambda job: None)])
def test_no_jobs_or_threads_are_left_behind(queue, handler):
    def alive():
        gc.collect()
        return sum(type(one) in (Job, Lease) for one in gc.get_objects())

    objects, threads = alive(), set(threading.enumerate())
    queue.put(*range(1000))
    with running(queue.worker(handler, concurrency=32)):
        queue.wait(acked=1000)
        assert until(lambda: alive() <= objects)
    assert until(lambda: set(threading.enumerate()) <= threads)


def test_the_time_limit_cancels_a_handler(tq, queue):
    worker = queue.worker(lambda job: job.cancelled.wait() and job.raise_if_cancelled(), timeout=0.1, concurrency=3)
    worker.kind("async", timeout=0.2)(lambda job: asyncio.Event().wait())
    worker.kind("unlimited", timeout=math.inf)(lambda job: time.sleep(0.3) or job.raise_if_cancelled())
    tq.publish(queue.name, [Message.job(kind) for kind in ("k", "async", "unlimited")])
    with running(worker):
        queue.wait(dead=2, acked=1)
    assert [r.split(":")[0] for r in queue.reasons()] == [f"the time limit of {s}s has passed" for s in (0.1, 0.2)]


def test_stuck_handlers_give_up_their_place_and_then_stop_the_worker(queue, gate):
    queue.put("stuck", "", "stuck")
    worker = queue.worker(lambda job: job.payload and gate.wait(), timeout=0.05, max_stuck=2)
    with pytest.raises(StuckError, match="2 handlers"):
        background(worker.run).result(PATIENCE)
    queue.wait(acked=1, dead=2)


def test_a_stuck_handler_keeps_its_key(tq, gate):
    queue, started = Queue(tq, options={"ordering": "ORDERING_KEY"}), []
    queue.put(1, 2, key="a")
    worker = queue.worker(lambda job: started.append(job.payload) or gate.wait(), timeout=0.05, drain=0.1)
    with pytest.raises(StuckError, match="blocks the key"):
        background(worker.run).result(PATIENCE)
    assert started == [1]
    assert "the handler still runs" in queue.reasons()[0]
    assert until(queue.receive)[0]["attempt"] == 1


@pytest.mark.parametrize("limit", [1, 2])
def test_stuck_handlers_count_against_the_limit_of_their_key(tq, gate, limit):
    queue, started = Queue(tq, limits={"maxInFlightPerKey": limit}), []
    queue.put(1, 2, 3, key="a")
    worker = queue.worker(lambda job: started.append(job.payload) or gate.wait(), timeout=0.05, drain=0.1)
    with pytest.raises(StuckError, match="blocks the key"):
        background(worker.run).result(PATIENCE)
    assert len(started) == limit


def test_an_unknown_queue_or_group_ends_the_worker(tq, queue):
    for name, code in [("nowhere", "UNKNOWN_QUEUE"), (queue.name, "UNKNOWN_GROUP")]:
        worker = Worker(tq, name, group="nobody")
        worker.kind("k")(print)
        with pytest.raises(Error, match=code):
            asyncio.run(asyncio.wait_for(worker.run_async(), PATIENCE))


def test_the_default_group(tq, queue):
    worker, jobs = Worker(tq, queue.name), []
    worker.kind("k")(jobs.append)
    queue.put(7)
    with running(worker):
        assert until(lambda: jobs)[0].payload == 7


def test_a_worker_waits_for_a_paused_group(tq, caplog):
    queue = Queue(tq, paused=True)
    queue.put(0)
    with running(queue.worker(lambda job: None)):
        until(lambda: "GROUP_PAUSED" in caplog.text)
        tq.call("AdminService", "ResumeGroup", {"queue": queue.name, "name": "g"})
        queue.wait(acked=1)


def test_the_main_loop_wakes_after_a_timeout_that_has_already_passed():
    inbox, calls = Inbox(), []

    def loop():
        for _ in range(2000):
            inbox.post(lambda: calls.append(None))
            inbox.process(1e-7)
            inbox.process(1e-7)

    background(loop).result(PATIENCE)
    assert len(calls) == 2000

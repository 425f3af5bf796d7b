"""Declarations in code, and cancellation."""

import asyncio
import re
import threading

import pytest
from support import PATIENCE, ROOT, Queue, answer, background, free_addrs, new_name, running, until

from tierq import Client, Error, GroupSpec, QueueSpec, Rate, ScheduleSpec, Worker, _spec


def options(tq, name):
    return tq.call("QueueService", "DescribeQueue", {"name": name})["queue"]["options"]


def config(tq, queue):
    return tq.call("GroupService", "ListGroups", {"queue": queue})["groups"][0]["config"]


@pytest.mark.parametrize(
    ("spec", "table"), [(QueueSpec, _spec.QUEUE), (GroupSpec, _spec.GROUP), (ScheduleSpec, _spec.SCHEDULE)]
)
def test_the_options_are_those_of_the_go_client(spec, table):
    source = "".join((ROOT / "queue/client" / name).read_text() for name in ("spec.go", "schedule.go"))
    body = re.search(rf"^type {spec.__name__} struct {{(.*?)^}}", source, re.M | re.S)[1]
    fields = {name.lower() for names in re.findall(r"^\t(\w+(?:, \w+)*) ", body, re.M) for name in names.split(", ")}
    assert {name.replace("_", "") for name in spec.__annotations__} == fields - {"body"}
    assert set(table) == set(spec.__annotations__) - {"headers"}


def test_every_option_reaches_the_host(tq):
    work, log, letters = new_name(), new_name(), new_name()
    tq.ensure_queue(letters, replicas=1, witnesses=0, strict_sequence=True, keep_unmatched=60)
    sizes = {"max_body_bytes": 4096, "max_bytes": 1 << 33, "max_messages": 9, "keep_unmatched_bytes": 1 << 20}
    tq.ensure_queue(work, partitions=2, key_order=True, drop_oldest=True, ttl=1, max_delay=2, dedup_window=3, **sizes)
    tq.ensure_queue(log, log=True, retain_age=60, retain_bytes=1 << 20, retain_messages=5)
    assert options(tq, work).items() >= {
        *{"ordering": "ORDERING_KEY", "overflow": "OVERFLOW_DROP_OLDEST", "maxBytes": str(1 << 33)}.items(),
        *{"ttlMs": "1000", "maxDelayMs": "2000", "dedupMs": "3000", "maxMessages": "9", "maxBodyBytes": 4096}.items(),
    }
    assert options(tq, log).items() >= {"mode": "QUEUE_MODE_LOG", "retainMs": "60000", "retainMessages": "5"}.items()

    flags = {"single_active_consumer": True, "key_batches": True, "dead_at_receive": True, "start_latest": True}
    retries = {"max_attempts": 3, "backoff": 0.5, "backoff_factor": 1.5, "backoff_cap": 9, "jitter": 0.1}
    tq.ensure_group(work, "g", lease=7, record_after=2, dead_letter_queue=letters, max_in_flight=4, **flags, **retries)
    limits = {"rate": Rate(5, 60), "rate_per_key": Rate(1, burst=2), "max_in_flight_per_key": 2, "fair": True}
    tq.ensure_group(log, "g", delays=[1, 2], unlimited_attempts=True, max_in_flight_per_consumer=3, **limits)
    assert config(tq, work).items() >= {"backoffFactorPermille": 1500, "jitterPermille": 100, "leaseMs": "7000"}.items()
    assert config(tq, log)["delaysMs"] == ["1000", "2000"]
    assert config(tq, log)["limits"]["rate"].items() >= {"count": 5, "periodMs": "60000"}.items()


def test_a_declaration_changes_only_what_it_names(tq, caplog):
    name = new_name()
    for result in [background(lambda: tq.ensure_queue(name, ttl=60)) for _ in range(4)]:
        result.result(PATIENCE)
    tq.ensure_queue(name, max_messages=5)
    assert options(tq, name).items() >= {"ttlMs": "60000", "maxMessages": "5"}.items()
    with pytest.raises(Error, match="QUEUE_EXISTS_MISMATCH"):
        tq.ensure_queue(name, key_order=True)

    def kinds():
        return sorted(v for c in config(tq, name)["filter"]["clauses"] for t in c["terms"] for v in t["values"])

    tq.ensure_group(name, "g", filter="kind=a|b")
    tq.ensure_group(name, "g", filter=["kind=a"])
    assert (kinds(), [record.levelname for record in caplog.records]) == (["a", "b"], ["WARNING"])
    tq.ensure_group(name, "g", filter="kind=a", replace_filter=True)
    assert kinds() == ["a"]


def test_a_worker_waits_for_the_hosts_and_applies_lazy_declarations(proxy):
    tq, name, letters, jobs = proxy.tq, new_name(), new_name(), []
    tq.ensure_schedule(name, "tick", "k", {"n": 1}, every=1, priority=2, missed="none", headers={"a": "b"}, lazy=True)
    tq.ensure_group(name, "g", dead_letter_queue=letters, lazy=True)
    tq.ensure_queue(name, lazy=True)
    tq.ensure_queue(letters, lazy=True)
    assert not proxy.seen
    proxy.faults["EnsureGroup"] = [answer(503)] * 3
    worker = Worker(tq, name, group="g")
    worker.kind("k")(jobs.append)
    with running(worker):
        until(lambda: jobs)
    tq.call("ScheduleService", "DeleteSchedule", {"queue": name, "name": "tick"})
    assert (jobs[0].payload, jobs[0].priority, jobs[0].headers["a"]) == ({"n": 1}, 2, "b")
    assert len(proxy.requests("EnsureQueue")) == 2


def test_a_worker_stops_while_its_declarations_wait(caplog):
    client = Client(free_addrs(1))
    client.ensure_queue("q", lazy=True)
    worker = Worker(client, "q")
    worker.kind("k")(print)
    with running(worker):
        until(lambda: "cannot connect" in caplog.text)
        assert worker.running
    assert (worker.running, worker.error) == (False, None)


def test_an_enqueue_creates_only_a_declared_queue(proxy):
    tq, name, bad = proxy.tq, new_name(), new_name()
    tq.ensure_queue(name, lazy=True)
    tq.ensure_group(name, "g", max_attempts=2, lazy=True)
    assert [tq.enqueue(name, "k").address for _ in range(2)] == [1, 2]
    assert (len(proxy.requests("EnsureQueue")), config(tq, name)["maxAttempts"]) == (1, 2)
    with pytest.raises(Error, match="UNKNOWN_QUEUE"):
        tq.enqueue(bad, "k")
    tq.ensure_queue(bad, partitions=1000, lazy=True)
    with pytest.raises(Error, match=r"partitions.*effect: none"):
        tq.enqueue(bad, "k")


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        (lambda tq: tq.ensure_group("q", "g", max_attempt=1), "'max_attempt' is not an option: use max_attempts"),
        (lambda tq: tq.ensure_group("q", "g", rate=5), "rate: use a tierq.Rate"),
        (lambda tq: tq.ensure_group("q", "g", jitter=10), "jitter: use a number from"),
        (lambda tq: tq.ensure_queue("q", key_order="false"), "key_order: use True or False"),
        (lambda tq: tq.ensure_queue("q", ttl=-1, lazy=True), "ttl: use 0 to"),
        (lambda tq: tq.ensure_schedule("q", "s", "k"), "cron and every: set exactly one"),
    ],
)
def test_a_bad_declaration_is_refused_before_any_call(proxy, call, advice):
    with pytest.raises((TypeError, ValueError), match=advice):
        call(proxy.tq)
    assert not proxy.seen


def test_a_job_is_cancelled_by_its_id(tq):
    queue, started, cancelled = Queue(tq), threading.Event(), []
    (delayed,) = queue.put(0, delay=3600)
    assert [tq.cancel_job(delayed.id), asyncio.run(tq.cancel_job_async(delayed.id))] == ["cancelled", "finished"]

    def handler(job):
        started.set()
        cancelled.append(job.cancelled.wait(PATIENCE))
        job.raise_if_cancelled()

    (job,) = queue.put(1)
    with running(queue.worker(handler, lease=2)):
        assert started.wait(PATIENCE)
        assert [tq.cancel_job(job.id), tq.cancel_job(job.id, interrupt=True)] == ["running", "cancelled"]
        until(lambda: cancelled)
    assert (cancelled, queue.count("unfinished"), queue.count("dead")) == ([True], 0, 0)

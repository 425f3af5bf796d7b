import asyncio
import contextvars
import functools
import logging
from contextlib import nullcontext

import pytest
from support import Queue, running, until

from tierq import BatchError, Client, Error, Hold, Message, Reject, Worker, outcome_of, testing

current = contextvars.ContextVar("current")


def hide(handler):
    @functools.wraps(handler)
    def wrapper(job):
        return handler(job)

    return wrapper


@pytest.mark.parametrize("style", ["plain", "async", "hidden"])
def test_middleware_wraps_the_handler_in_its_context(queue, style):
    steps = []

    def plain(job):
        steps.append(f"handler of {current.get()}")
        raise KeyError

    async def coroutine(job):
        await asyncio.sleep(0)
        plain(job)

    worker = queue.worker({"plain": plain, "async": coroutine, "hidden": hide(coroutine)}[style])

    @worker.use
    def outer(job):
        current.set(job.payload)
        try:
            yield
        except Reject as error:  # Catching it finishes the job.
            steps.append(f"outer sees {outcome_of(job, error)}")

    @worker.use
    def inner(job):
        try:
            yield
        except KeyError as error:
            steps.append(f"inner sees {outcome_of(job, error)}")
            raise Reject from error

    queue.put("a")
    with running(worker):
        queue.wait(unfinished=0)
    assert (steps, queue.count("dead")) == (["handler of a", "inner sees nack", "outer sees reject"], 0)


def test_a_failed_commit_in_middleware_fails_the_job(queue):
    async def handler(job):
        pass

    worker = queue.worker(handler)

    @worker.use
    async def transaction(job):
        yield
        raise OSError("the commit has failed")

    queue.put(0)
    with running(worker):
        queue.wait(dead=1)
    assert queue.reasons() == ["OSError: the commit has failed"]


def test_jobs_read_the_callers_variables_and_not_each_others(queue):
    seen = []

    def handler(job):
        seen.append(current.get())
        current.set("job")
        if len(seen) == 3:
            worker.stop()

    queue.put(1, 2, 3)
    worker, context = queue.worker(handler), contextvars.copy_context()
    context.run(current.set, "caller")
    context.run(worker.run)
    assert seen == ["caller"] * 3


def test_middleware_sees_an_interruption_and_a_time_limit_apart(queue):
    outcomes, started = {}, []

    async def handler(job):
        started.append(job)
        await asyncio.Event().wait()

    worker = queue.worker(handler, drain=0, concurrency=2)
    worker.kind("short", timeout=0.01)(handler)

    @worker.use
    def note(job):
        try:
            yield
        except BaseException as error:
            outcomes[job.kind] = outcome_of(job, error)
            raise

    queue.put(0)
    queue.tq.enqueue(queue.name, "short")
    with running(worker):
        until(lambda: len(started) == 2 and outcomes)
    assert (outcomes, queue.count("dead")) == ({"short": "nack", "k": "interrupted"}, 1)


def test_bad_middleware_is_refused():
    async def async_middleware(job):
        yield

    async def no_yield(job):
        pass

    worker = Worker(Client(), "q")
    worker.kind("k")(lambda job: None)
    with pytest.raises(TypeError, match="cannot wrap the plain handler of 'k'"):
        worker.use(async_middleware)
    with pytest.raises(TypeError, match="put a yield"):
        worker.use(no_yield)
    with pytest.raises(TypeError, match="middleware: use a function that takes one argument, the job"):
        worker.use(lambda job, next: nullcontext())
    with pytest.raises(TypeError, match="use a plain generator"):
        Client().use(async_middleware)


def test_enqueue_middleware_adds_headers_and_sees_the_results(queue, tq):
    results = []

    @tq.use
    def tag(enqueue):
        enqueue.headers.update(user=current.get(), extra="x")
        yield
        results.extend(enqueue.results)

    async def main():
        current.set("ada")
        return await tq.publish_async(queue.name, [own, full, Message.job("k")])

    own, full = Message.job("k", headers={"user": "own"}), Message(b"", headers={str(n): "" for n in range(63)})
    stored = asyncio.run(main())
    headers = [tq.get_job(one.id).message.headers for one in stored]
    assert [(one["user"], one.get("extra")) for one in headers] == [("own", "x"), ("ada", None), ("ada", "x")]
    assert (results, own.headers) == (stored, {"kind": "k", "user": "own"})


def test_enqueue_middleware_can_refuse_but_cannot_hide_a_failure(queue, tq):
    @tq.use
    def check(enqueue):
        if enqueue.messages[0].kind == "bad":
            raise PermissionError
        try:  # noqa: SIM105
            yield
        except Error:
            pass

    with pytest.raises(PermissionError):
        tq.enqueue(queue.name, "bad")
    with pytest.raises(BatchError, match="UNKNOWN_QUEUE"):
        tq.publish("nowhere", [b""])
    assert queue.count("unfinished") == 0


def test_a_worker_logs_the_error_that_stops_it(tq, caplog):
    queue = Queue(tq)
    worker = Worker(tq, queue.name, group="missing")
    worker.kind("k")(print)
    with pytest.raises(Error, match="UNKNOWN_GROUP") as caught:
        worker.run()
    (record,) = caplog.records
    assert (record.levelno, record.exc_info[1]) == (logging.ERROR, caught.value)
    assert (worker.running, worker.error) == (False, caught.value)


def test_the_helpers_record_and_run_with_middleware_and_no_network():
    client = Client("fleet.invalid:1", encoder=sorted)
    worker = Worker(client, "q")
    client.use(lambda enqueue: nullcontext(enqueue.headers.update(user="ada")))
    worker.use(lambda job: nullcontext(current.set(job.attempt)))

    @worker.kind("k", validator=tuple, attempts=2)
    async def handler(job):
        await client.enqueue_async("next", "n", [current.get(), job.last_attempt], key="a", ttl=5, priority=3)

    worker.kind("hold")(lambda job: (_ for _ in ()).throw(Hold(1)))
    with testing.record(client) as jobs:
        client.ensure_queue("next")
        assert testing.run(worker, "k", {2, 1}, attempt=2).payload == (1, 2)
        asyncio.run(testing.run_async(worker, "k", []))
        with pytest.raises(Reject, match="not valid"):
            testing.run(worker, "k", 7)
        with pytest.raises(Hold):
            asyncio.run(testing.run_async(worker, "hold"))
        with pytest.raises(ValueError, match="no handler for 'other'"):
            testing.run(worker, "other")
        with pytest.raises(RuntimeError, match="no fleet for JobService/CancelJob"):
            client.cancel_job(jobs[0].id)
    assert jobs == [testing.Enqueued("next", "n", [2, True]), testing.Enqueued("next", "n", [1, False])]
    assert (jobs[1].key, jobs[1].ttl, jobs[1].priority, jobs[1].headers["user"]) == ("a", 5, 3, "ada")
    assert current.get(None) is None

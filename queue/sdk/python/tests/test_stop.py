import asyncio
import os
import signal
import threading

import pytest
from support import PATIENCE, Queue, running, until

from tierq import Reject, Retry


def test_a_stop_uses_no_attempt_and_the_process_exits_despite_stuck_handlers(tq, queue, python):
    source = """
        worker = tierq.Worker(tierq.Client(), sys.argv[1], group="g", concurrency=16, drain=2)
        worker.kind("k")(lambda job: time.sleep(job.payload))
        @worker.kind("async")
        async def block(job):
            time.sleep(3600)
        worker.run()
    """
    tq.enqueue(queue.name, "async")
    queue.put(3600, *[0] * 40)
    process = python(source, queue.name)
    queue.wait(acked=40)
    process.terminate()
    assert process.wait(PATIENCE) == 0
    assert [message["attempt"] for message in queue.receive()] == [1, 1]
    assert queue.count("dead") == 0


def test_a_second_signal_ends_the_process_and_the_first_ends_a_forked_child(queue, python):
    source = """
        import multiprocessing
        worker = tierq.Worker(tierq.Client(), sys.argv[1], group="g", drain=3600)
        @worker.kind("k")
        def handle(job):
            child = multiprocessing.get_context("fork").Process(target=signal.raise_signal, args=[signal.SIGTERM])
            child.start()
            child.join()
            print(child.exitcode)
            time.sleep(3600)
        worker.run()
    """
    queue.put(0)
    process = python(source, queue.name)
    assert int(process.stdout.readline()) == -signal.SIGTERM
    assert until(lambda: process.send_signal(signal.SIGINT) or process.poll()) == -signal.SIGINT


def test_the_copy_of_a_signal_is_the_same_stop(queue, python):
    source = """
        import os
        worker = tierq.Worker(tierq.Client(), sys.argv[1], group="g")
        stop = worker.stop
        worker.stop = lambda: stop() or os.kill(os.getpid(), signal.SIGTERM)
        worker.kind("k")(lambda job: os.kill(os.getpid(), signal.SIGTERM))
        worker.run()
    """
    queue.put(0)
    assert python(source, queue.name).wait(PATIENCE) == 0
    assert queue.count("acked") == 1


def test_a_signal_to_the_process_group_ends_the_children_of_handlers_and_uses_no_attempt(queue, python):
    source = """
        import subprocess
        worker = tierq.Worker(tierq.Client(), sys.argv[1], group="g", concurrency=4)
        worker.kind("k")(lambda job: subprocess.run(["sh", "-c", "echo; exec sleep 90"], check=True))
        worker.run()
    """
    queue.put(*range(4))
    process = python(source, queue.name, start_new_session=True)
    assert process.stdout.read(4) == "\n" * 4
    os.killpg(process.pid, signal.SIGTERM)
    assert process.wait(PATIENCE) == 0
    assert [message["attempt"] for message in queue.receive()] == [1] * 4


def test_a_failure_just_before_a_stop_uses_no_attempt_and_keeps_no_place(queue, proxy, monkeypatch, caplog):
    monkeypatch.setattr("tierq._leases._STOP_LAG", 3600)
    queue.put(*range(5))
    with running(queue.worker(lambda job: 1 / 0, proxy.tq)):
        until(lambda: caplog.text.count("has failed: 'ZeroDivisionError") == 5)
    assert [message["attempt"] for message in queue.receive()] == [1] * 5
    assert {(r["unsent"], r.get("reason")) for r in proxy.requests("Release") if "receipts" in r} == {(True, None)}


def test_during_a_stop_only_a_reject_or_a_retry_uses_an_attempt(tq):
    queue, errors = Queue(tq), [OSError("child"), Reject("no"), Retry(0, "later")]
    stopped = threading.Barrier(len(errors), lambda: worker.stop())

    def handle(job):
        stopped.wait(PATIENCE)
        raise errors[job.payload]

    queue.put(0, 1, 2)
    worker = queue.worker(handle, concurrency=3)
    worker.run()
    assert queue.reasons() == ["no", "later"]
    assert [message["attempt"] for message in queue.receive()] == [1]


def test_the_jobs_of_the_last_poll_are_released(queue, proxy):
    jobs = []
    worker = queue.worker(jobs.append, proxy.tq, concurrency=2)
    proxy.faults["Receive"] = [lambda forward: worker.stop() or forward()]
    queue.put(1, 2)
    previous = signal.getsignal(signal.SIGINT)
    worker.run()
    assert (jobs, len(queue.receive()), signal.getsignal(signal.SIGINT)) == ([], 2, previous)


def test_a_stop_may_come_before_the_run(queue, proxy):
    worker = queue.worker(print, proxy.tq)
    worker.stop()
    worker.run()
    assert not proxy.requests("Receive")
    with pytest.raises(RuntimeError, match="make a new Worker"):
        worker.run()


def test_a_stop_ends_although_no_host_confirms(queue, proxy, caplog):
    proxy.faults["Ack"] = [lambda _: None] * 1000
    queue.put(0)
    with running(queue.worker(lambda job: None, proxy.tq, drain=0)):
        until(lambda: proxy.requests("Ack"))
    assert "stopping with 1 unsettled jobs" in caplog.text


@pytest.mark.parametrize("awaited", [True, False])
def test_the_end_of_an_asyncio_application_uses_no_attempt(queue, awaited):
    loops = []

    async def handle(job):
        loops.append(asyncio.get_running_loop())
        await asyncio.Event().wait()

    async def main():
        worker = queue.worker(handle, concurrency=8, drain=0.1)
        with pytest.raises(RuntimeError, match="run_async"):
            worker.run()
        task = asyncio.create_task(worker.run_async())
        await asyncio.to_thread(until, lambda: len(loops) == 8)
        assert set(loops) == {asyncio.get_running_loop()}
        if awaited:
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

    queue.put(*range(8))
    asyncio.run(main())
    assert [message["attempt"] for message in queue.receive()] == [1] * 8


def test_a_signal_that_another_thread_gets_stops_all_workers(queue, python):
    queue.put(0)
    process = python(f"""
        import threading
        from tierq._worker import run_all
        workers = [tierq.Worker(tierq.Client(), "{queue.name}", group="g") for _ in range(2)]
        for worker in workers:
            worker.kind("k")(lambda job: signal.pthread_kill(threading.get_ident(), signal.SIGTERM))
        run_all(workers)
    """)
    assert (process.wait(), queue.count("unfinished")) == (0, 0)

import threading
import time
from itertools import pairwise

import pytest
from support import PATIENCE, background, running, until
from test_publish import refuse

from tierq import Client, Error
from tierq._transport import backoff

BACKPRESSURE = refuse(429, "BACKPRESSURE", text="short of memory", retryAfterMs=100)


def test_the_hosts_pause_is_a_minimum_with_jitter():
    error = Error("BACKPRESSURE", "")
    error.retry_after = 0.1
    first = {backoff(1, error) for _ in range(20)}
    assert len(first) > 1
    assert min(first) >= 0.1
    assert backoff(6, error) >= 0.5


def test_threads_repeat_refused_publishes_one_at_a_time(proxy, queue):
    threads, times = 8, []
    all_sent = threading.Barrier(threads)

    def together(forward):
        all_sent.wait(PATIENCE)
        return BACKPRESSURE(forward)

    def again(forward):
        times.append(time.monotonic())
        return BACKPRESSURE(forward)

    proxy.faults["Publish"] = [together] * threads + [again] * 3
    results = [background(lambda: proxy.tq.publish(queue.name, b"a")) for _ in range(threads)]
    assert len({result.result(PATIENCE).address for result in results}) == threads
    assert min(later - earlier for earlier, later in pairwise(times)) >= 0.1


def test_a_refused_queue_holds_up_neither_another_queue_nor_a_worker(proxy, queue):
    proxy.faults["Publish"] = [refuse(429, "BACKPRESSURE", retryAfterMs=5000)]
    proxy.faults["Receive"] = [BACKPRESSURE] * 2
    client = Client(proxy.addr, timeout=4)
    for _ in range(2):
        with pytest.raises(Error, match="BACKPRESSURE"):
            client.publish("refused", b"a")
    client.enqueue(queue.name, "k")
    assert [request["queue"] for request in proxy.requests("Publish")] == ["refused", queue.name]
    with running(queue.worker(lambda _: None, client)):
        until(lambda: queue.count("unfinished") == 0)


def test_a_full_queue_is_not_tried_without_time_for_a_slow_commit(proxy, queue):
    proxy.faults["Publish"] = [refuse(429, "QUEUE_FULL", retryAfterMs=3000)]
    with pytest.raises(Error, match="QUEUE_FULL"):
        Client(proxy.addr, timeout=4).publish(queue.name, b"a")
    assert len(proxy.requests("Publish")) == 1


@pytest.mark.parametrize("method", ["Publish", "ListQueues"])
def test_a_timeout_names_the_last_refusal(proxy, method):
    proxy.faults[method] = [refuse(503, "UNAVAILABLE", text="no open files")] + [lambda _: None] * 100
    client = Client(proxy.addr, timeout=1.5)
    calls = {
        "Publish": lambda: client.publish("q", b"a"),
        "ListQueues": lambda: client.call("QueueService", "ListQueues", idempotent=True),
    }
    with pytest.raises(Error, match=r"^UNAVAILABLE: no response .*; the last answer was: UNAVAILABLE: no open files"):
        calls[method]()

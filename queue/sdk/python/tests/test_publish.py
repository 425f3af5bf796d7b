import asyncio
import pickle
from base64 import b64decode
from datetime import datetime, timedelta, timezone

import pytest
from support import PATIENCE, Queue, lose_response, until

from tierq import BatchError, Client, Error, Message, Published


def refuse(status, name, **detail):
    return lambda _: (status, {"details": [{"debug": {"name": name, "effect": "EFFECT_NONE", **detail}}]})


def test_options_reach_the_host(tq, queue):
    due = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=1)
    first = tq.publish(queue.name, Message(b"\0\xff", due=due, dedup_id="a"))
    again = tq.enqueue(queue.name, "k", dedup_id="a")
    tq.enqueue(queue.name, "k", delay=timedelta(hours=1), ttl=7200)
    assert (first.duplicate, again.duplicate, again.id) == (False, True, first.id)
    one, two = tq.call("AdminService", "Browse", {"queue": queue.name})["messages"]
    assert (b64decode(one["body"]), int(one["visibleUnixMs"])) == (b"\0\xff", due.timestamp() * 1000)
    hours = [round((int(two[at]) - int(two["publishedUnixMs"])) / 3.6e6) for at in ("visibleUnixMs", "expiresUnixMs")]
    assert hours == [1, 3]  # The TTL counts from the due time.


def test_a_large_batch_is_split_and_keeps_its_order(queue):
    stored = queue.put(*["x" * 20_000] * 300, "x" * 1_000_000, *range(10_001))
    addresses = [one.address for one in stored]
    assert addresses == sorted(set(addresses))
    assert len(addresses) == queue.count("unfinished") == 10_302


def test_a_message_can_be_published_twice(tq, queue):
    assert [one.duplicate for one in tq.publish(queue.name, [Message(b"a")] * 2)] == [False, False]
    assert tq.publish(queue.name, []) == []


def test_bad_arguments_send_nothing(proxy):
    for batch in ([b"good", 5], {"a": 1}, None):
        with pytest.raises(TypeError, match=r"^(body|messages):"):
            proxy.tq.publish("q", batch)
    with pytest.raises(ValueError, match=r"^service"):
        proxy.tq.call("queue", "list")
    assert proxy.seen == []


@pytest.mark.parametrize("ordering", [None, "ORDERING_KEY"])
@pytest.mark.parametrize("partitions", [1, 3])
def test_an_invalid_message_fails_alone(tq, partitions, ordering):
    queue = Queue(tq, partitions, {"maxBodyBytes": 100, "ordering": ordering})
    batch = [Message(bytes(200 if n in (3, 17) else 1), dedup_id=str(n), key=str(n % 7)) for n in range(20)]
    with pytest.raises(BatchError, match="2 of 20") as caught:
        tq.publish(queue.name, batch)
    results = pickle.loads(pickle.dumps(caught.value)).results
    assert [result.dedup_id for result in results] == [str(n) for n in range(20)]
    failed = {r.dedup_id: (r.code, r.effect, r.retryable) for r in results if not isinstance(r, Published)}
    assert failed == dict.fromkeys(["3", "17"], ("TOO_LARGE", "none", False))
    assert queue.count("unfinished") == 18


def test_a_batch_tells_confirmed_unknown_and_unsent_messages_apart(queue, proxy):
    proxy.faults["Publish"] = [lambda forward: forward(), lose_response, refuse(403, "NOT_PERMITTED")]
    with pytest.raises(BatchError) as caught:
        proxy.tq.publish(queue.name, [bytes(600_000)] * 3)
    confirmed, unknown, unsent = caught.value.results
    assert isinstance(confirmed, Published)
    assert (unknown.effect, unsent.effect, unsent.code, unsent.retryable) == ("maybe", "none", "CANCELLED", True)
    assert queue.put(0, dedup_id=unknown.dedup_id)[0].duplicate


def test_only_refused_messages_are_repeated(tq, proxy):
    queue = Queue(tq, options={"maxMessages": 2})

    def make_room(forward):
        queue.call("Ack", receipts=[message["receipt"] for message in queue.receive()])
        return forward()

    proxy.faults["Publish"] = [lambda forward: forward(), make_room]
    assert len(proxy.tq.publish(queue.name, [b"a", b"b", b"c"])) == 3
    assert len(proxy.requests("Publish")[-1]["messages"]) == 1


def test_a_full_queue_does_not_reorder_a_key(tq, proxy):
    queue = Queue(tq, 2, {"ordering": "ORDERING_KEY", "maxBytes": 1000, "maxBodyBytes": 1000})
    tq.publish(queue.name, Message(bytes(600), key="a"))

    def make_room(forward):
        queue.call("Ack", receipts=[message["receipt"] for message in queue.receive()])
        return forward()

    proxy.faults["Publish"] = [lambda forward: forward(), make_room]
    large, small = proxy.tq.publish(queue.name, [Message(bytes(600), key="a"), Message(b"x", key="a")])
    assert large.address < small.address


def test_unknown_outcomes_are_repeated_and_stored_once(queue, proxy):
    odd = [(502, ""), (500, {}), (200, "login"), (200, {})]
    proxy.faults["Publish"] = [lose_response, refuse(503, "NO_LEADER"), *[lambda _, one=one: one for one in odd]]
    assert proxy.tq.enqueue(queue.name, "k").duplicate
    assert queue.count("unfinished") == 1


def test_the_time_limit_ends_a_publish(queue, proxy):
    proxy.faults["Publish"] = [lambda _: None] * 100
    with pytest.raises(Error, match="UNAVAILABLE") as caught:
        Client(proxy.addr, timeout=0.5).enqueue(queue.name, "k")
    assert caught.value.effect == "maybe"
    assert caught.value.dedup_id.encode() == b64decode(until(lambda: proxy.seen)[0][1]["messages"][0]["dedupId"])


def test_an_unknown_queue_fails_at_once(proxy):
    with pytest.raises(BatchError, match="UNKNOWN_QUEUE") as caught:
        proxy.tq.publish("nowhere", [b""] * 1500)
    assert (caught.value.effect, len(proxy.seen)) == ("none", 1)


def test_call_repeats_an_unknown_outcome_only_if_idempotent(proxy):
    starting = refuse(400, "NOT_REPLICA", **{"class": "ask-again"})
    proxy.faults["ListQueues"] = [starting, refuse(503, "NO_LEADER"), lose_response, lose_response]
    with pytest.raises(Error, match="effect: maybe"):
        proxy.tq.call("QueueService", "ListQueues")
    assert proxy.tq.call("QueueService", "ListQueues", idempotent=True)["queues"]


def test_the_proxy_of_the_environment_is_not_used(host, queue, proxy, monkeypatch):
    monkeypatch.setenv("http_proxy", f"http://{proxy.addr}")
    monkeypatch.setenv("no_proxy", "")
    Client(host.addr).enqueue(queue.name, "k")
    assert proxy.seen == []


def test_async_calls_leave_the_loop_free(queue, proxy, gate):
    proxy.faults["Publish"] = [lambda forward: gate.wait() and forward()] * 100

    async def main():
        call = asyncio.create_task(proxy.tq.enqueue_async(queue.name, "k"))
        await asyncio.to_thread(until, lambda: proxy.seen)
        gate.set()
        await call
        await proxy.tq.publish_async(queue.name, [b"a", b"b"])
        return await proxy.tq.call_async("GroupService", "ListGroups", {"queue": queue.name})

    assert asyncio.run(main())["groups"][0]["unfinished"] == "3"


def test_eight_forked_children_publish_through_the_client_of_their_parent(queue, python):
    source = """
        import asyncio, multiprocessing, os
        tq = tierq.Client()
        def publish(name):
            signal.alarm(90)
            for n in range(20):
                os.write(1, f"{tq.publish(sys.argv[1], f'{name}-{n}').address} {name}-{n}\\n".encode())
            os.write(1, f"{asyncio.run(tq.publish_async(sys.argv[1], name)).address} {name}\\n".encode())
        publish("before")
        for child in range(8):
            multiprocessing.get_context("fork").Process(target=publish, args=[str(child)]).start()
        publish("after")
    """
    confirmed = python(source, queue.name).communicate(timeout=PATIENCE)[0].splitlines()
    stored = [f"{message['address']} {b64decode(message['body']).decode()}" for message in queue.receive()]
    assert len(stored) == 10 * 21
    assert sorted(confirmed) == sorted(stored)

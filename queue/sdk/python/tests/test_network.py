"""Proxies that refuse, and waits that must end by the deadline."""

import asyncio
import socket
import time
from contextlib import closing, suppress

import pytest
from support import PATIENCE, answer, background, free_addrs, until

from tierq import BatchError, Client, Error, Message


def test_a_batch_fits_the_default_limit_of_nginx(queue, proxy):
    proxy.max_body = 1 << 20
    assert len(proxy.tq.publish(queue.name, [Message.job("k", "x" * 1000) for _ in range(1000)])) == 1000
    assert (len(proxy.requests("Publish")), queue.count("unfinished")) == (2, 1000)


def test_a_batch_is_halved_for_a_smaller_limit(queue, proxy):
    proxy.max_body = 10_000
    with pytest.raises(BatchError, match="client_max_body_size") as caught:
        proxy.tq.publish(queue.name, [bytes(20_000 if index == 7 else 1000) for index in range(40)])
    refused = caught.value.results.pop(7)
    assert (refused.code, refused.effect, refused.retryable) == ("TOO_LARGE", "none", False)
    assert [result.address for result in caught.value.results] == list(range(1, 40))


@pytest.mark.parametrize(
    ("status", "code"),
    [(307, "MALFORMED_PAYLOAD"), (400, "MALFORMED_PAYLOAD"), (403, "NOT_PERMITTED"), (407, "AUTH_FAILED")],
)
def test_a_proxys_refusal_is_final(queue, proxy, status, code):
    proxy.faults = {"Publish": [answer(status)], "Receive": [answer(status)]}
    with pytest.raises(BatchError, match=f"HTTP {status}") as caught:
        proxy.tq.publish(queue.name, [b"", b""])
    assert (caught.value.code, caught.value.effect, len(proxy.seen)) == (code, "none", 1)
    with pytest.raises(Error, match=code):
        queue.worker(print, proxy.tq).run()


def test_a_proxys_passing_refusal_is_repeated_and_has_no_effect(queue, proxy):
    proxy.faults["Publish"] = [answer(429), answer(404), answer(403)]
    with pytest.raises(Error, match=r"HTTP 403.*effect: none"):
        proxy.tq.enqueue(queue.name, "k")


def test_a_failure_closes_the_idle_connections_of_its_address(queue, host):
    client = Client(host.addr, timeout=2)
    (connections,) = client._transport.hosts
    with closing(socket.create_server(("127.0.0.1", 0), backlog=32)) as frozen:
        for _ in range(16):
            connections._idle.append((socket.create_connection(frozen.getsockname()), time.monotonic()))
        with suppress(Error):  # The first call may have too little time left for its second try.
            client.enqueue(queue.name, "k")
        assert len(connections._idle) <= 1
    client.close()


def test_async_calls_that_wait_for_a_thread_end_by_their_deadline(gate):
    client, started = Client(free_addrs(1), timeout=0.2), []

    def block(began):
        started.append(began)
        gate.wait()

    async def main():
        blockers = [asyncio.create_task(client._async_calls.run(block)) for _ in range(32)]
        await asyncio.to_thread(until, lambda: len(started) == 32)
        calls = [client.enqueue_async("q", "k", dedup_id="d") for _ in range(200)]
        errors = await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), PATIENCE)
        gate.set()
        await asyncio.gather(*blockers)
        return errors

    assert {(error.code, error.effect, error.dedup_id) for error in asyncio.run(main())} == {
        ("DEADLINE_EXCEEDED", "none", "d")
    }


def test_the_deadline_covers_the_lookup_of_a_name(monkeypatch, gate):
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: gate.wait() and [])
    with pytest.raises(Error, match=r"lookup of the name has timed out.*effect: none"):
        background(lambda: Client("fleet.invalid:1", timeout=3).enqueue("q", "k")).result(PATIENCE)


def test_the_deadline_covers_a_response_that_trickles(gate):
    def trickle():
        with server.accept()[0] as connection, suppress(OSError):
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n")
            while not gate.wait(0.01):
                connection.sendall(b" ")

    with closing(socket.create_server(("127.0.0.1", 0))) as server:
        background(trickle)
        client = Client(f"127.0.0.1:{server.getsockname()[1]}", timeout=0.5)
        with pytest.raises(Error, match="timed out"):
            background(lambda: client.call("QueueService", "ListQueues")).result(PATIENCE)

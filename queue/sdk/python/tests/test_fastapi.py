import asyncio
from contextlib import asynccontextmanager

import pytest
from fastapi import FastAPI
from support import PATIENCE, free_addrs, until

import tierq.fastapi
from tierq import Client, Worker, testing


async def health(app):
    sent = []

    async def send(message):
        sent.append(message)

    await app({"type": "http", "method": "GET", "path": "/healthz", "headers": [], "query_string": b""}, None, send)
    return sent[0]["status"]


def test_the_worker_runs_inside_the_applications_lifespan(queue):
    steps = []

    @asynccontextmanager
    async def lifespan(app):
        steps.append("open")
        yield {"started": asyncio.Event()}
        steps.append("close")

    async def handler(job):
        app.state.started.set()
        await asyncio.to_thread(until, lambda: not worker.running)
        steps.append(job.payload)

    app, worker = FastAPI(lifespan=lifespan), queue.worker(handler)
    tierq.fastapi.install(app, worker)

    async def serve():
        async with app.router.lifespan_context(app) as state:
            app.state.started = state["started"]
            await queue.tq.enqueue_async(queue.name, "k", "drained")
            await asyncio.wait_for(app.state.started.wait(), PATIENCE)
            assert await health(app) == 200

    for _ in range(2):
        asyncio.run(serve())
    assert (steps, queue.count("unfinished")) == (["open", "drained", "close"] * 2, 0)


def test_the_end_of_the_worker_fails_the_health_check_and_is_logged(queue, caplog):
    app, worker = FastAPI(), queue.worker(print)
    tierq.fastapi.install(app, worker)

    async def serve():
        async with app.router.lifespan_context(app):
            queue.tq.call("GroupService", "DeleteGroup", {"queue": queue.name, "name": "g"})
            await asyncio.to_thread(until, lambda: "the worker stops: UNKNOWN_GROUP" in caplog.text)
            assert await health(app) == 503

    asyncio.run(serve())


def test_the_server_starts_without_a_fleet_but_not_without_a_handler():
    client = Client(free_addrs(1))
    app, worker = FastAPI(), Worker(client, "q")
    tierq.fastapi.install(app, worker)

    async def serve():
        async with app.router.lifespan_context(app):
            return await health(app), worker.running

    with pytest.raises(ValueError, match="has no handler"):
        asyncio.run(serve())
    worker.kind("k")(print)
    assert asyncio.run(serve()) == (200, True)
    with testing.record(client):
        assert asyncio.run(serve()) == (200, False)
    with pytest.raises(ValueError, match="has '/healthz' already"):
        tierq.fastapi.install(app, worker)

"""TierQ in a FastAPI or Starlette application."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse

from ._worker import Worker, check_workers

__all__ = ["install"]


def install(app: Starlette, *workers: Worker, health: str | None = "/healthz") -> None:
    """Run the workers on the server's event loop, from the application's startup to its shutdown.

    The workers start after the application's own lifespan has begun, and they drain before it ends. The server does not
    wait for the fleet. A worker whose client is recorded by tierq.testing does not start.

    Args:
        app: The application.
        workers: One or more workers.
        health: The path of a route that answers 503 once a worker has ended, or None for no route.
    """
    check_workers(workers)
    if health is not None and not (isinstance(health, str) and health.startswith("/")):
        raise ValueError('health: use a path such as "/healthz", or None')
    if any(getattr(route, "path", "") == health for route in app.routes):
        raise ValueError(f"health: the application has {health!r} already: use another path, or None")
    own_lifespan = app.router.lifespan_context

    def to_run() -> list[Worker]:
        return [worker for worker in workers if not worker._client._producer.recorder]

    @asynccontextmanager
    async def lifespan(app: Any) -> AsyncIterator[Any]:
        async with own_lifespan(app) as state, _running(to_run()):
            yield state

    async def check(_: Request) -> JSONResponse:
        # The error stays in the log, because anybody may be able to call this route.
        healthy = all(worker.running for worker in to_run())
        return JSONResponse({"workers": "running" if healthy else "stopped"}, 200 if healthy else 503)

    app.router.lifespan_context = lifespan
    if health:
        app.router.add_route(health, check, methods=["GET"], include_in_schema=False)


@asynccontextmanager
async def _running(workers: Sequence[Worker]) -> AsyncIterator[None]:
    tasks = [asyncio.create_task(worker.run_async(), name="tierq") for worker in workers]
    try:
        await asyncio.sleep(0)  # The tasks begin, and a mistake such as a missing handler fails the startup.
        for task in tasks:
            if task.done():
                task.result()
        yield
    finally:
        for worker in workers:
            worker.stop()
        await asyncio.gather(*tasks, return_exceptions=True)  # A worker has logged its own error.
        for worker in workers:
            worker._reset()  # Tests start one application many times.

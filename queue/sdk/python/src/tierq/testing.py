"""Unit tests without a fleet: record what a client enqueues, and run one handler with its middleware.

Nothing here retries, delays, orders or deduplicates a job. A test of those needs a fleet, such as `tierq dev`.
"""

import asyncio
import contextvars
from base64 import b64decode, b64encode
from collections.abc import Coroutine, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any
from uuid import uuid4

from . import _payload
from ._client import Client
from ._job import Job, read_text, read_time
from ._message import Message
from ._producer import Results
from ._publish import Published
from ._route import Route
from ._worker import Worker

__all__ = ["Enqueued", "record", "run", "run_async"]


@dataclass(frozen=True)
class Enqueued:
    """A recorded message, as a host would get it. Only the queue, the kind and the payload are compared.

    `payload` is the decoded JSON, or None if the body is not JSON. `delay` and `ttl` are seconds.
    """

    queue: str
    kind: str
    payload: Any = None
    id: str = field(default="", compare=False, repr=False)
    body: bytes = field(default=b"", compare=False, repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    key: str = field(default="", compare=False, repr=False)
    dedup_id: str | bytes | None = field(default=None, compare=False, repr=False)
    priority: int = field(default=0, compare=False, repr=False)
    delay: float = field(default=0, compare=False, repr=False)
    due: datetime | None = field(default=None, compare=False, repr=False)
    ttl: float = field(default=0, compare=False, repr=False)


@contextmanager
def record(client: Client) -> Iterator[list[Enqueued]]:
    """Yield a list that gets the client's messages instead of the fleet.

    The client's middleware runs. Its declarations do nothing, and its other calls raise RuntimeError.
    """
    if not isinstance(client, Client):
        raise TypeError(f"client: use a tierq.Client, not {type(client).__name__}")
    recorded: list[Enqueued] = []

    def store(queue: str, messages: list[Message]) -> Results:
        results: Results = []
        for message in messages:
            results.append(result := Published(queue, 0, len(recorded) + 1, False, message._dedup_id or uuid4().hex))
            recorded.append(_describe(result, message))
        return results

    previous, client._producer.recorder = client._producer.recorder, store
    try:
        yield recorded
    finally:
        client._producer.recorder = previous


def run(worker: Worker, kind: str, payload: object = None, **fields: Any) -> Job:
    """Run one attempt in the calling thread, and return the job or raise its exception, such as Reject.

    The payload goes through the encoder, JSON, the decoder and the validator. `fields` are those of Job, such as
    attempt=3. The time limit does not apply, and Django's connections stay open for the test's transaction.
    """
    route, job, body = _prepare(worker, kind, payload, fields)
    if route.is_async:
        asyncio.run(worker._pipeline([]).run_async(route, job, body))
    else:
        contextvars.copy_context().run(worker._pipeline([]).run, route, job, body, _on_new_loop)
    return job


async def run_async(worker: Worker, kind: str, payload: object = None, **fields: Any) -> Job:
    """Like run, with an async handler on the caller's loop, and a plain handler in a thread."""
    route, job, body = _prepare(worker, kind, payload, fields)
    loop, pipeline = asyncio.get_running_loop(), worker._pipeline([])

    def on_loop(_: Job, coroutine: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(coroutine, loop).result()

    if route.is_async:
        await asyncio.create_task(pipeline.run_async(route, job, body))
    else:
        await asyncio.to_thread(pipeline.run, route, job, body, on_loop)
    return job


def _on_new_loop(_: Job, coroutine: Coroutine[Any, Any, None]) -> None:
    asyncio.run(coroutine)


def _prepare(worker: Worker, kind: str, payload: object, fields: dict[str, Any]) -> tuple[Route, Job, str]:
    if not (route := worker._config.routes.get(kind)):
        raise ValueError(f"kind: the worker has no handler for {kind!r}: use one of {sorted(worker._config.routes)}")
    defaults: dict[str, Any] = {"id": f"{worker._queue}/0/1", "idempotency_key": uuid4().hex}
    defaults |= {"queue": worker._queue, "group": worker._group}
    job = Job(kind=kind, **defaults | fields)
    job.headers = {**job.headers, "kind": kind}
    route.limit_attempts(job)
    return route, job, b64encode(_payload.encode(payload, worker._client._encoder)).decode()


def _describe(result: Published, message: Message) -> Enqueued:
    fields = message._fields
    try:
        payload = _payload.decode(b64decode(fields["body"]))
    except ValueError:
        payload = None
    return Enqueued(
        result.queue,
        message.kind,
        payload,
        id=result.id,
        body=message.body,
        headers=message.headers,
        key=read_text(fields.get("key", "")),
        dedup_id=message._dedup_id,
        priority=fields.get("priority", 0),
        delay=fields.get("delayMs", 0) / 1000,
        due=read_time(str(fields["dueUnixMs"])) if "dueUnixMs" in fields else None,
        ttl=fields.get("ttlMs", 0) / 1000,
    )

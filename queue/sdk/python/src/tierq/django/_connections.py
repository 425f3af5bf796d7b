"""Database connections around a job."""

from contextlib import AsyncExitStack

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import close_old_connections, connections, reset_queries

from .._job import Job


class Connections:
    """Does what Django does around a request, so that a broken connection costs at most one attempt.

    A plain handler uses the connections of its thread, which CONN_MAX_AGE can keep. The queries of an async handler
    run in a thread of that job alone, as under ASGI. Otherwise all async jobs would share one connection.
    """

    def __init__(self, _: Job) -> None:
        self._stack = AsyncExitStack()

    def __enter__(self) -> None:
        reset_queries()
        close_old_connections()

    def __exit__(self, failure: object, *_: object) -> None:
        _drop_open_transactions(failure is not None)
        close_old_connections()

    async def __aenter__(self) -> None:
        await self._stack.enter_async_context(ThreadSensitiveContext())  # type: ignore[no-untyped-call]

    async def __aexit__(self, failure: object, *_: object) -> None:
        async with self._stack:
            await sync_to_async(_close_all)(failure is not None)


def _close_all(failed: bool) -> None:
    try:
        _drop_open_transactions(failed)
    finally:
        connections.close_all()


def _drop_open_transactions(failed: bool) -> None:
    """The next job would write into such a transaction. Its writes are lost, so the job must not count as a success."""
    unfinished = [connection for connection in connections.all(initialized_only=True) if connection.in_atomic_block]
    for connection in unfinished:
        del connections[connection.alias]  # After close, it would stay in its atomic block for ever.
        connection.close()
    if unfinished and not failed:
        raise RuntimeError(f"the handler has left a transaction of the database {unfinished[0].alias!r} open")

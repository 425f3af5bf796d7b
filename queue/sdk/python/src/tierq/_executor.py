"""Calls handlers: plain functions in threads, and coroutines on one event loop."""

import asyncio
import contextvars
import inspect
import json
import threading
from base64 import b64decode
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ._job import Job, Reject
from ._threads import Inbox, Pool

Handler = Callable[[Job], object]
_Done = Callable[[BaseException | None], None]


class Route(NamedTuple):
    handler: Handler
    is_async: bool
    timeout: float


class Executor:
    """Only the coordinator calls the public methods. Without a loop, the executor starts its own when it needs one."""

    def __init__(self, inbox: Inbox, loop: asyncio.AbstractEventLoop | None) -> None:
        self._inbox = inbox
        self._threads = Pool(inbox, "tierq-handler")
        self._loop = loop
        self._closed: asyncio.Event | None = None  # ends the executor's own loop
        self._tasks: dict[Job, asyncio.Task[BaseException | None]] = {}  # Only the loop's thread uses this.

    def start(self, route: Route, job: Job, body: str, done: _Done) -> None:
        """Run the handler, and then call done in the coordinator, with the handler's exception or None."""
        call = partial(_call, route.handler, job, body)
        if route.is_async:
            self._start_async(job, call, done)
        else:
            self._threads.submit(partial(contextvars.copy_context().run, call), partial(self._returned, job, done))

    def cancel(self, job: Job) -> None:
        job.cancelled.set()
        self._on_loop(lambda: job in self._tasks and self._tasks[job].cancel())

    def close(self) -> None:
        self._threads.close()
        if self._closed:
            self._on_loop(self._closed.set)

    def _returned(self, job: Job, done: _Done, result: Awaitable[object] | BaseException | None) -> None:
        if result is None or isinstance(result, BaseException):
            done(result)
        else:  # A plain decorator or a lambda has hidden that the handler is async.
            self._start_async(job, lambda: result, done)

    def _start_async(self, job: Job, call: Callable[[], Awaitable[object] | BaseException | None], done: _Done) -> None:
        async def run() -> BaseException | None:
            try:
                if (result := call()) is None or isinstance(result, BaseException):
                    return result
                await result
            except BaseException as error:  # SystemExit would end the loop.
                return error
            return None

        def begin() -> None:
            task = self._tasks[job] = asyncio.create_task(run(), name=f"tierq {job.id}")
            task.add_done_callback(end)
            if job.cancelled.is_set():
                task.cancel()

        def end(task: asyncio.Task[BaseException | None]) -> None:
            del self._tasks[job]
            self._inbox.post(partial(done, asyncio.CancelledError() if task.cancelled() else task.result()))

        if self._loop is None:
            self._loop, self._closed = asyncio.new_event_loop(), asyncio.Event()
            threading.Thread(target=_serve, args=(self._loop, self._closed), name="tierq-loop", daemon=True).start()
        self._loop.call_soon_threadsafe(begin)

    def _on_loop(self, function: Callable[[], object]) -> None:
        if self._loop:
            with suppress(RuntimeError):  # The application has closed its loop.
                self._loop.call_soon_threadsafe(function)


def _call(handler: Handler, job: Job, body: str) -> Awaitable[object] | BaseException | None:
    try:
        job.payload = _from_json(b64decode(body).decode(errors="replace"))
    except (ValueError, RecursionError) as error:
        return Reject(f"the payload does not decode: {error}")
    try:
        result = handler(job)
    except BaseException as error:
        return error
    return result if result is not None and inspect.isawaitable(result) else None


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


_from_json = json.JSONDecoder(parse_constant=_refuse_constant).decode


def _serve(loop: asyncio.AbstractEventLoop, closed: asyncio.Event) -> None:
    loop.run_until_complete(closed.wait())
    if tasks := asyncio.all_tasks(loop):
        for task in tasks:
            task.cancel()
        loop.run_until_complete(asyncio.wait(tasks))
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()

"""Runs attempts: plain handlers in threads, and coroutines on one event loop."""

import asyncio
import contextvars
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any

from ._job import Job
from ._pipeline import Pipeline
from ._route import Route
from ._threads import Inbox, Pool

_Done = Callable[[BaseException | None], None]


class Executor:
    """Only the coordinator calls the public methods. Without a loop, the executor starts its own when it needs one."""

    def __init__(self, inbox: Inbox, pipeline: Pipeline, loop: asyncio.AbstractEventLoop | None) -> None:
        self._inbox = inbox
        self._pipeline = pipeline
        self._threads = Pool(inbox, "tierq-handler")
        self._loop = loop
        self._closed: asyncio.Event | None = None  # ends the executor's own loop
        self._tasks: dict[Job, asyncio.Task[BaseException | None]] = {}  # Only the loop's thread uses this.

    def start(self, route: Route, job: Job, body: str, done: _Done) -> None:
        """Run the job, and then call done in the coordinator, with its exception or None."""
        if route.is_async:
            run = partial(self._pipeline.run_async, route, job, body)
            self._start_task(job, run, lambda error: self._inbox.post(partial(done, error)), None)
        else:
            self._threads.submit(partial(contextvars.copy_context().run, self._run_plain, route, job, body), done)

    def cancel(self, job: Job) -> None:
        job.cancelled.set()
        self._on_loop(lambda: job in self._tasks and self._tasks[job].cancel())

    def close(self) -> None:
        self._threads.close()
        if self._closed:
            self._on_loop(self._closed.set)

    def _run_plain(self, route: Route, job: Job, body: str) -> BaseException | None:
        try:
            self._pipeline.run(route, job, body, self._wait)
        except BaseException as error:
            return error
        return None

    def _wait(self, job: Job, coroutine: Coroutine[Any, Any, None]) -> None:
        """Run in the job's thread, which stays inside the middleware until the coroutine has ended."""
        ended: Future[BaseException | None] = Future()
        context = contextvars.copy_context()
        self._inbox.post(partial(self._start_task, job, lambda: coroutine, ended.set_result, context))
        if (error := ended.result()) is not None:
            raise error

    def _start_task(
        self, job: Job, call: Callable[[], Coroutine[Any, Any, None]], ended: _Done, context: contextvars.Context | None
    ) -> None:
        async def run() -> BaseException | None:
            try:
                await call()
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
            ended(asyncio.CancelledError() if task.cancelled() else task.result())

        if self._loop is None:
            self._loop, self._closed = asyncio.new_event_loop(), asyncio.Event()
            threading.Thread(target=_serve, args=(self._loop, self._closed), name="tierq-loop", daemon=True).start()
        self._loop.call_soon_threadsafe(begin, context=context)

    def _on_loop(self, function: Callable[[], object]) -> None:
        if self._loop:
            with suppress(RuntimeError):  # The application has closed its loop.
                self._loop.call_soon_threadsafe(function)


def _serve(loop: asyncio.AbstractEventLoop, closed: asyncio.Event) -> None:
    loop.run_until_complete(closed.wait())
    if tasks := asyncio.all_tasks(loop):
        for task in tasks:
            task.cancel()
        loop.run_until_complete(asyncio.wait(tasks))
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()

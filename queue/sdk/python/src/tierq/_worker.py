"""The worker."""

import asyncio
import contextvars
import inspect
import math
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import TypeVar

from . import _check
from ._attempts import Config
from ._client import Client
from ._coordinator import Coordinator
from ._executor import Handler, Route
from ._group import Group
from ._threads import Inbox

_H = TypeVar("_H", bound=Handler)
# One stop can arrive twice: from a supervisor that signals all processes, and from a parent such as uv.
_SAME_SIGNAL = 1


class Worker:
    """Runs the jobs of one group, each at least once. A Worker can be run once. Times are in seconds.

    Args:
        client: The client, which the worker does not close.
        queue: The queue, which must exist.
        group: The group, which must exist unless it is the default group.
        concurrency: How many handlers run at a time, up to 1,000.
        timeout: How long a handler may run before it is cancelled; math.inf means no limit.
        drain: How long running handlers may go on after a stop.
        lease: Overrides the group's lease; 1 s to 12 h.
        consumer: The name that the hosts see; by default the machine's name, the process id and a random part.
        max_stuck: The number of stuck handlers that stops the worker; by default twice the concurrency, at least 10.
        unknown_kind_delay: When a job without a handler comes again. Such a delivery uses no attempt.
        unknown_kind_timeout: How long a job may find no handler before it becomes a dead letter.
    """

    def __init__(
        self,
        client: Client,
        queue: str,
        *,
        group: str = "$default",
        concurrency: int = 1,
        timeout: _check.Duration = 60,
        drain: _check.Duration = 25,
        lease: _check.Duration | None = None,
        consumer: str | None = None,
        max_stuck: int | None = None,
        unknown_kind_delay: _check.Duration = 60,
        unknown_kind_timeout: _check.Duration = _check.DAY,
    ) -> None:
        if not isinstance(client, Client):
            raise TypeError(f"client: use a tierq.Client, not {type(client).__name__}")
        self._client = client
        self._queue = _check.name("queue", queue)
        self._group = "$default" if group in ("", "$default") else _check.name("group", group)
        self._consumer = None if consumer is None else _check.text("consumer", consumer, 80)
        self._lease = None if lease is None else _check.seconds("lease", lease, 1, _check.DAY // 2)
        self._timeout = _time_limit(timeout)
        _check.integer("concurrency", concurrency, 1, 1000)
        if max_stuck is None:
            max_stuck = max(10, 2 * concurrency)
        self._config = Config(
            routes={},
            concurrency=concurrency,
            drain=_check.seconds("drain", drain),
            max_stuck=_check.integer("max_stuck", max_stuck, 1, 10_000),
            unknown_kind_delay=_check.seconds("unknown_kind_delay", unknown_kind_delay),
            unknown_kind_timeout=_check.seconds("unknown_kind_timeout", unknown_kind_timeout, 0.001, 365 * _check.DAY),
        )
        self._inbox = Inbox()
        self._coordinator: Coordinator | None = None

    def kind(self, kind: str, *, timeout: _check.Duration | None = None) -> Callable[[_H], _H]:
        """Return a decorator that registers a kind's handler, and leaves the function as it is.

        The handler takes a Job, and may be async. Returning finishes the job. Hold, Retry, Reject and Release choose
        another outcome, and any other exception fails the attempt. `timeout` overrides that of the worker.
        """
        _check.kind(kind)
        limit = self._timeout if timeout is None else _time_limit(timeout)

        def register(handler: _H) -> _H:
            _check_handler(handler)
            if kind in self._config.routes:
                raise ValueError(f"kind: {kind!r} has a handler already: keep one")
            self._config.routes[kind] = Route(handler, inspect.iscoroutinefunction(handler), limit)
            return handler

        return register

    def run(self, *, signals: bool = True) -> None:
        """Run jobs until stop() is called, and then drain. Async handlers share a loop in another thread.

        In the main thread, SIGINT and SIGTERM call stop() unless `signals` is False. Another signal, more than 1 s
        later, ends the process. The worker waits for hosts that are down. It raises Error for an unknown queue or group
        or a token that stays refused, and StuckError if handlers ignore cancellation.
        """
        if _in_event_loop():
            raise RuntimeError("run() would block this event loop: use `await worker.run_async()`")
        coordinator = self._begin(None)
        with _on_signal(self.stop, signals and threading.current_thread() is threading.main_thread()):
            coordinator.run()

    async def run_async(self) -> None:
        """Like run, with async handlers on the caller's loop. Signals are left to the application.

        If the task is cancelled, the worker stops and drains before it raises CancelledError.
        """
        coordinator = self._begin(asyncio.get_running_loop())
        result: Future[None] = Future()
        result.set_running_or_notify_cancel()

        def coordinate() -> None:
            try:
                coordinator.run()
                result.set_result(None)
            except BaseException as error:
                result.set_exception(error)

        threading.Thread(target=contextvars.copy_context().run, args=[coordinate], name="tierq", daemon=True).start()
        cancelled = None
        while not result.done():  # asyncio.run cancels the task again if the application has not waited for it.
            try:
                await asyncio.wrap_future(result)
            except asyncio.CancelledError as error:
                cancelled = error
                self.stop()
        result.result()
        if cancelled:
            raise cancelled

    def stop(self) -> None:
        """Begin a graceful stop, and return at once. Any thread or signal handler may call this, even before run."""
        self._inbox.post(lambda: self._coordinator.stop() if self._coordinator else None)

    def _begin(self, loop: asyncio.AbstractEventLoop | None) -> Coordinator:
        if not self._config.routes:
            raise ValueError('the worker has no handler: add one with @worker.kind("name")')
        if self._coordinator:
            raise RuntimeError("the worker has been run already: make a new Worker")
        group = Group(self._client._transport, self._queue, self._group, self._consumer, self._lease)
        self._coordinator = Coordinator(self._config, group, self._inbox, loop)
        return self._coordinator


def _time_limit(timeout: _check.Duration) -> float:
    return _check.seconds("timeout", timeout, 0.001, math.inf)


def _check_handler(handler: Handler) -> None:
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("handler: the body of a generator would never run: remove the yield")
    try:
        inspect.signature(handler, follow_wrapped=False).bind(None)
    except TypeError:
        raise TypeError("handler: use a function that takes one argument, the job") from None
    except ValueError:
        pass  # Some built-in functions have no signature.


def _in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


@contextmanager
def _on_signal(stop: Callable[[], None], enabled: bool) -> Iterator[None]:
    numbers = (signal.SIGINT, signal.SIGTERM) if enabled else ()
    pid = os.getpid()
    same_until = math.inf

    def handle(received: int, _: object) -> None:
        nonlocal same_until
        # A process that a handler has forked must not ignore Process.terminate().
        if os.getpid() != pid or time.monotonic() > same_until:
            signal.signal(received, signal.SIG_DFL)
            signal.raise_signal(received)
        elif same_until == math.inf:
            same_until = time.monotonic() + _SAME_SIGNAL
            stop()

    previous = {number: signal.signal(number, handle) for number in numbers}
    try:
        yield
    finally:
        if same_until < math.inf:  # After a quick drain, the signal's copy may still be on its way.
            time.sleep(max(same_until - time.monotonic(), 0))
        for number, handler in previous.items():
            signal.signal(number, handler or signal.SIG_DFL)

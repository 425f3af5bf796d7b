"""The worker."""

import asyncio
import contextvars
import inspect
import math
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any, TypeVar

from . import _check, _isolation
from ._attempts import Config
from ._client import Client
from ._coordinator import Coordinator
from ._group import Group
from ._middleware import JobMiddleware, Layer, as_layer, is_async
from ._pipeline import Pipeline
from ._route import Backoff, Handler, Route, check_handler, read_backoff
from ._signals import on_signal
from ._threads import Inbox

_H = TypeVar("_H", bound=Handler)
_M = TypeVar("_M", bound=JobMiddleware)


class Worker:
    """Runs the jobs of one group, each at least once. A Worker can be run once. Times are in seconds.

    Args:
        client: The client, which the worker does not close.
        queue: The queue, which must exist or be declared with Client.ensure_queue.
        group: The group, which must exist or be declared, unless it is the default group.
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
        self._group = _check.group(group)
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
        self._middleware: list[Layer] = []
        self._app_context: Layer | None = None  # of Flask
        self._inbox = Inbox()
        self._coordinator: Coordinator | None = None

    @property
    def running(self) -> bool:
        """Whether the worker has started, and has not begun to stop. It stays True while the hosts are down."""
        return self._coordinator is not None and not self._coordinator.stopped

    @property
    def error(self) -> BaseException | None:
        """The error that has stopped the worker, or None."""
        return self._coordinator.error if self._coordinator else None

    def kind(
        self,
        kind: str,
        *,
        timeout: _check.Duration | None = None,
        attempts: int | None = None,
        backoff: Backoff | None = None,
        validator: Callable[[Any], object] | None = None,
    ) -> Callable[[_H], _H]:
        """Return a decorator that registers a kind's handler, and leaves the function as it is.

        The handler takes a Job, and may be async. Returning finishes the job. Hold, Retry, Reject and Release choose
        another outcome, and any other exception fails the attempt.

        Args:
            kind: The kind's name.
            timeout: Overrides the time limit of the worker.
            attempts: The number of failures that makes a dead letter. The group's limit holds too.
            backoff: The pause after a failure, in place of the group's: a duration, a list whose last duration
                repeats, or a quick function of the failed attempt's number.
            validator: Takes the decoded payload, and returns the handler's payload. An exception such as ValueError
                or a library's ValidationError rejects the job.
        """
        _check.kind(kind)
        options = (
            self._timeout if timeout is None else _time_limit(timeout),
            None if attempts is None else _check.integer("attempts", attempts, 1, 1_000_000),
            read_backoff(backoff),
            _check.optional_function("validator", validator, "the payload"),
        )

        def register(handler: _H) -> _H:
            check_handler(handler)
            if kind in self._config.routes:
                raise ValueError(f"kind: {kind!r} has a handler already: keep one")
            route = Route(handler, inspect.iscoroutinefunction(handler), *options)
            _check_fit({kind: route}, self._middleware)
            self._config.routes[kind] = route
            return handler

        return register

    def use(self, middleware: _M) -> _M:
        """Add middleware around each job that has a handler. The first is the outermost. This is also a decorator.

        Middleware is a generator function that takes the Job and yields once, or a function that returns a context
        manager. It runs in the handler's thread or task. An exception that it catches is a success, and one that it
        raises counts like the handler's. Async middleware needs async handlers.
        """
        if self._coordinator:
            raise RuntimeError("the worker has started already: add middleware before run")
        layer = as_layer(middleware, "the job")
        _check_fit(self._config.routes, [layer])
        self._middleware.append(layer)
        return middleware

    def run(self, *, signals: bool = True) -> None:
        """Run jobs until stop() is called, and then drain. Async handlers share a loop in another thread.

        In the main thread, SIGINT and SIGTERM call stop() unless `signals` is False. Another signal, more than 1 s
        later, ends the process. The worker waits for hosts that are down. It raises Error for an unknown queue or group
        or a token that stays refused, and StuckError if handlers ignore cancellation.
        """
        if _in_event_loop():
            raise RuntimeError("run() would block this event loop: use `await worker.run_async()`")
        coordinator = self._begin(None)
        with on_signal(self.stop, signals):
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
        declarations = self._client._declarations.in_order()
        group = Group(self._client._transport, self._queue, self._group, self._consumer, self._lease, declarations)
        pipeline = self._pipeline(_isolation.detect(self._app_context is not None))
        self._inbox.open()
        self._coordinator = Coordinator(self._config, group, self._inbox, pipeline, loop)
        return self._coordinator

    def _pipeline(self, isolation: Sequence[Layer]) -> Pipeline:
        app_context = [self._app_context] if self._app_context else []
        layers = [*isolation, *self._client._job_middleware, *app_context, *self._middleware]
        return Pipeline(layers, self._client._decoder)

    def _reset(self) -> None:
        """Let a worker that has ended run again."""
        self._inbox, self._coordinator = Inbox(), None


def run_all(workers: Sequence[Worker]) -> None:
    """Run the workers until a signal, or until one of them has ended. Raise the first error."""

    def stop(*_: object) -> None:
        for worker in workers:
            worker.stop()

    with on_signal(stop, True), ThreadPoolExecutor(len(workers), "tierq") as threads:
        results = [threads.submit(contextvars.copy_context().run, worker.run) for worker in workers]
        for result in results:
            result.add_done_callback(stop)
        # Any thread can get a signal, and the main thread runs its handler only when it wakes.
        while wait(results, 0.05).not_done:
            pass
    for result in results:
        result.result()


def check_workers(workers: Sequence[Worker]) -> None:
    if not workers or not all(isinstance(worker, Worker) for worker in workers):
        raise TypeError("workers: give at least one tierq.Worker")


def _time_limit(timeout: _check.Duration) -> float:
    return _check.seconds("timeout", timeout, 0.001, math.inf)


def _check_fit(routes: dict[str, Route], layers: list[Layer]) -> None:
    plain = [kind for kind, route in routes.items() if not route.is_async]
    if plain and any(map(is_async, layers)):
        raise TypeError(f"async middleware cannot wrap the plain handler of {plain[0]!r}: make both async, or neither")


def _in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True

"""The steps of one attempt: decoding, middleware, validation and the handler."""

import contextvars
import inspect
from base64 import b64decode
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, ExitStack
from typing import Any

from . import _payload
from ._job import Job, Reject
from ._middleware import Layer
from ._route import Route

# Runs a coroutine on an event loop, and waits for it in the calling thread.
Wait = Callable[[Job, Coroutine[Any, Any, None]], object]
_INVALID = ValueError, TypeError, LookupError, ArithmeticError


class Pipeline:
    """Both ways to run a job raise its exception. The first layer is the outermost.

    The job keeps the context in which its handler ended. Its failure is logged in that context, so that the record has
    the job's span and Sentry scope.
    """

    def __init__(self, layers: Sequence[Layer], decoder: _payload.Decoder | None) -> None:
        self._layers = layers
        self._decoder = decoder

    def run(self, route: Route, job: Job, body: str, wait: Wait) -> None:
        refusal = _decode(job, body)
        with ExitStack() as stack:
            try:
                for layer in self._layers:
                    stack.enter_context(layer(job))
                result = self._call(route, job, body, refusal)
                # A plain decorator or a lambda can hide that the handler is async.
                if result is not None and inspect.isawaitable(result):
                    wait(job, self._await_hidden(job, result))
            finally:
                job._context = contextvars.copy_context()

    async def run_async(self, route: Route, job: Job, body: str) -> None:
        refusal = _decode(job, body)
        async with AsyncExitStack() as stack:
            try:
                for layer in self._layers:
                    if hasattr(manager := layer(job), "__aenter__"):
                        await stack.enter_async_context(manager)
                    else:
                        stack.enter_context(manager)
                if inspect.isawaitable(result := self._call(route, job, body, refusal)):
                    await result
            finally:
                job._context = contextvars.copy_context()

    async def _await_hidden(self, job: Job, result: Awaitable[object]) -> None:
        """A class with both protocols manages one thread's resources, so it is entered on the event loop too."""
        async with AsyncExitStack() as stack:
            for layer in self._layers:
                if hasattr(layer, "__aenter__") and hasattr(layer, "__enter__"):
                    await stack.enter_async_context(layer(job))
            await result

    def _call(self, route: Route, job: Job, body: str, refusal: Reject | None) -> object:
        """The user's decoder and validator run inside the middleware, because they may need what it sets up."""
        if refusal:
            raise refusal
        try:
            if self._decoder:
                job.payload = _payload.decode(b64decode(body), self._decoder)
            if route.validator:
                job.payload = route.validator(job.payload)
        except Exception as error:
            if isinstance(error, _INVALID) or type(error).__name__.endswith("ValidationError"):
                raise Reject("the payload is not valid") from error
            raise  # Another attempt may succeed, as after an outage of a database.
        return route.handler(job)


def _decode(job: Job, body: str) -> Reject | None:
    try:
        job.payload = _payload.decode(b64decode(body))
    except (ValueError, RecursionError) as error:
        return Reject(f"the payload does not decode: {error}")
    return None

"""Middleware: a function that returns a context manager, or a generator function that yields once."""

import inspect
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from typing import Any

from . import _check
from ._errors import Error
from ._job import Job
from ._message import Message
from ._publish import Published


@dataclass(eq=False, slots=True)
class Enqueue:
    """One call of enqueue or publish, as the client's middleware sees it.

    Attributes:
        queue: The name of the queue.
        messages: The messages of the call.
        headers: Headers that the middleware adds to each message. A message keeps its own header of the same name.
        results: After the call, a Published or an Error for each message.
    """

    queue: str
    messages: Sequence[Message] = field(repr=False)
    headers: dict[str, str | bytes] = field(default_factory=dict, repr=False)
    results: Sequence[Published | Error] = ()


EnqueueMiddleware = Callable[[Enqueue], AbstractContextManager[object] | Iterator[object]]
JobMiddleware = Callable[
    [Job],
    AbstractContextManager[object] | Iterator[object] | AbstractAsyncContextManager[object] | AsyncIterator[object],
]
# Returns a context manager of either kind.
Layer = Callable[[Any], Any]


def as_layer(middleware: Callable[[Any], Any], argument: str) -> Layer:
    _check.function("middleware", middleware, argument)
    if inspect.iscoroutinefunction(middleware):
        raise TypeError("middleware: put a yield where the work should run")
    if inspect.isasyncgenfunction(middleware):
        return asynccontextmanager(middleware)
    return contextmanager(middleware) if inspect.isgeneratorfunction(middleware) else middleware


def is_async(layer: Layer) -> bool:
    return inspect.isasyncgenfunction(inspect.unwrap(layer))

"""The steps of one enqueue or publish: middleware, the request, and the declarations if the queue is missing."""

import copy
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial

from ._declare import Declarations
from ._errors import Error
from ._message import Message
from ._middleware import Enqueue, Layer
from ._publish import BatchError, Published, Publisher
from ._throttle import Throttle
from ._transport import Transport

Results = list[Published | Error]


class Producer:
    def __init__(self, transport: Transport, declarations: Declarations, timeout: float) -> None:
        self._transport = transport
        self._declarations = declarations
        self._timeout = timeout
        self._throttle = Throttle()
        self.middleware: list[Layer] = []
        self.recorder: Callable[[str, list[Message]], Results] | None = None  # replaces the fleet in tierq.testing

    @contextmanager
    def around(self, enqueue: Enqueue) -> Iterator[None]:
        """Enter the middleware. A failure that it catches is raised again, because the job is not stored."""
        failure = None
        with ExitStack() as stack:
            try:
                for layer in self.middleware:
                    stack.enter_context(layer(enqueue))
                yield
            except BaseException as error:
                failure = error
                raise
        if failure is not None:
            raise failure

    def store(self, enqueue: Enqueue, began: float) -> Results:
        queue, headers = enqueue.queue, enqueue.headers
        batch = [message._with_headers(headers) if headers else message for message in enqueue.messages]
        if self.recorder:
            return self.recorder(queue, batch)
        results = Publisher(self._transport, self._throttle, queue, self._timeout, began).publish(batch)
        if not (_found_no_queue(results) and self._declarations.has_queue(queue)):
            return results
        try:
            for declaration in self._declarations.in_order():
                declaration.apply(partial(self._transport.call, deadline=began + self._timeout, idempotent=True))
        except Error as error:
            return unsent(batch, error)
        return Publisher(self._transport, self._throttle, queue, self._timeout, began).publish(batch)


def unsent(messages: Sequence[Message], error: Error) -> Results:
    errors = [copy.copy(error) for _ in messages]
    for one, message in zip(errors, messages, strict=True):
        one.effect, one.dedup_id = "none", message._dedup_id
    return list(errors)


def confirmed(results: Sequence[Published | Error], single: bool) -> Published | list[Published]:
    """Return the result of a call, or raise its Error."""
    if single:
        if isinstance(results[0], Error):
            raise results[0]
        return results[0]
    stored = [result for result in results if isinstance(result, Published)]
    if len(stored) < len(results):
        raise BatchError(list(results))
    return stored


def _found_no_queue(results: Results) -> bool:
    errors = [result for result in results if isinstance(result, Error) and result.effect == "none"]
    return bool(errors) and len(errors) == len(results) and errors[0].code == "UNKNOWN_QUEUE"

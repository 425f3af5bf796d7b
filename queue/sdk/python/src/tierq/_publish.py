"""Publishing: splits a batch into requests, and repeats the messages that may still succeed."""

import copy
import os
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from . import _wire
from ._errors import Effect, Error, refusal
from ._message import Message
from ._partition import partition_of
from ._throttle import Throttle
from ._transport import Transport, Tries

_REQUEST_BYTES = 990_000  # as JSON; a partition takes 1 MiB, and so do nginx and other proxies by default
_REQUEST_MESSAGES = 1000
_TRY_TIMEOUT = 5
_NOT_SENT = Error("CANCELLED", "the message was not sent, because an earlier part of its batch has failed")


@dataclass(frozen=True, slots=True)
class Published:
    """A message that is stored durably. `duplicate` means that an earlier publish or try has stored it."""

    queue: str
    partition: int
    address: int
    duplicate: bool
    dedup_id: str | bytes

    @property
    def id(self) -> str:
        """The id that the handler sees as Job.id."""
        return f"{self.queue}/{self.partition}/{self.address}"


class BatchError(Error):
    """Some or all messages of a batch are not confirmed.

    `results` has a Published or an Error for each message, in the batch's order. The code and the class are those of
    the first Error. The effect is "none" only if no message can have been stored.
    """

    def __init__(self, results: list[Published | Error]) -> None:
        errors = [result for result in results if isinstance(result, Error)]
        first = errors[0]
        effect: Effect = "none" if sum(error.effect == "none" for error in errors) == len(results) else "maybe"
        text = f"{len(errors)} of {len(results)} messages are not confirmed, first at index {results.index(first)}"
        super().__init__(first.code, f"{text}: {first.text}", effect, first.error_class)
        self.results = results

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), (self.results,)


class _Item:
    """One message, and what is known of it."""

    def __init__(self, message: Message) -> None:
        # This is an upper bound of the size in JSON, with base64, the field names and a random dedup id.
        headers = message._fields.get("headers", [])
        self.size = message._size * 4 // 3 + 200 + sum(32 + 5 * len(header["name"]) for header in headers)
        self.fields = message._fields.copy()
        if message._dedup_id:
            self.dedup_id = message._dedup_id
        else:
            self.dedup_id = os.urandom(16).hex()
            self.fields["dedupId"] = b64encode(self.dedup_id.encode()).decode()
        self.published: Published | None = None
        self.error = _NOT_SENT
        self._maybe_stored = False

    def fail(self, error: Error) -> None:
        self.error = error
        self._maybe_stored |= error.effect != "none"

    def result(self) -> Published | Error:
        if self.published:
            return self.published
        error = copy.copy(self.error)
        error.dedup_id, error.effect = self.dedup_id, "maybe" if self._maybe_stored else "none"
        return error


class Publisher:
    """Sends one request at a time, so that a batch keeps its order.

    The timeout counts from `began`, and again from each final answer, because a batch can have any length.
    """

    def __init__(self, transport: Transport, throttle: Throttle, queue: str, timeout: float, began: float) -> None:
        self._transport = transport
        self._throttle = throttle
        self._queue = queue
        self._timeout = timeout
        self._deadline = began + timeout
        self._atomic = False

    def publish(self, messages: list[Message]) -> list[Published | Error]:
        items = [_Item(message) for message in messages]
        try:
            sequences = self._keep_key_order(items)
        except Error as error:
            sequences = []
            for item in items:
                item.error = error
        for part in (part for sequence in sequences for part in _split(sequence)):
            if not self._store(part):
                break
        return [item.result() for item in items]

    def _keep_key_order(self, items: list[_Item]) -> list[list[_Item]]:
        """Return the lists of items that may share a request.

        A nearly full partition can refuse a message, and store a smaller one behind it. If that could reorder a key,
        the requests are atomic, and each must then fit one partition.
        """
        keys = [key for item in items if (key := item.fields.get("key"))]
        if len(keys) == len(set(keys)):
            return [items]
        queue: _wire.LocateQueueResponse = self._transport.call(
            "QueueService/LocateQueue", _wire.LocateQueueRequest(name=self._queue), self._deadline, idempotent=True
        )
        if queue.get("ordering") != "ORDERING_KEY":
            return [items]
        self._atomic = True
        partitions: dict[int, list[_Item]] = {}
        for item in items:
            key_or_id = b64decode(item.fields.get("key") or item.fields["dedupId"])
            partitions.setdefault(partition_of(key_or_id, len(queue["partitions"])), []).append(item)
        return list(partitions.values())

    def _store(self, items: list[_Item]) -> bool:
        """Return False after a failure that later messages would meet too."""
        self._repeat(items)
        failed = [item for item in items if not item.published]
        invalid = [item for item in failed if _is_invalid(item.error)]
        go_on = len(invalid) == len(failed)
        if go_on:
            self._deadline = time.monotonic() + self._timeout
        if len(invalid) < 2:
            return go_on
        # One invalid message makes a host refuse its neighbours too, and a proxy may refuse the request for its size.
        # Halve the request until it is accepted, or such a message is alone.
        for item in invalid:
            item.error = _NOT_SENT
        half = len(invalid) // 2
        return go_on and self._store(invalid[:half]) and self._store(invalid[half:])

    def _repeat(self, items: list[_Item]) -> None:
        tries = Tries(self._transport, self._deadline)
        while True:
            try:
                error = self._throttle.run(self._queue, tries, partial(self._try, items, tries))
            except Error as refused:
                for item in items:
                    item.fail(refused)
                return
            items = [item for item in items if not item.published and item.error.retryable]
            if not (items and error and tries.pause(error)):
                return

    def _try(self, items: list[_Item], tries: Tries) -> Error | None:
        """Return the first error that is worth a repeat, or None."""
        upload_time = sum(item.size for item in items) / 500_000
        self._send(items, min(min(_TRY_TIMEOUT, self._timeout / 2) + upload_time, tries.left()))
        error = next((item.error for item in items if not item.published and item.error.retryable), None)
        if error:
            tries.explain(error)
        return error

    def _send(self, items: list[_Item], timeout: float) -> None:
        request = _wire.PublishRequest(queue=self._queue, messages=[item.fields for item in items], atomic=self._atomic)
        try:
            response: _wire.PublishResponse = self._transport.send_batch(
                "QueueService/Publish", request, len(items), timeout
            )
        except Error as error:
            for item in items:
                item.fail(error)
            return
        results = response["results"]
        if self._atomic and (causes := [r for r in results if r.get("code") and r.get("name") != "ATOMIC_REFUSED"]):
            results = [causes[0] if result.get("code") else result for result in results]
        for item, result in zip(items, results, strict=True):
            if result.get("code"):
                item.fail(refusal(result))
            else:
                place = result.get("partition", 0), int(result.get("address", 0))
                item.published = Published(self._queue, *place, result.get("duplicate", False), item.dedup_id)


def _is_invalid(error: Error) -> bool:
    return error.error_class == "permanent" and error.status in (200, 400, 413)


def _split(items: list[_Item]) -> Iterator[list[_Item]]:
    part: list[_Item] = []
    size = 0
    for item in items:
        if part and (size + item.size > _REQUEST_BYTES or len(part) == _REQUEST_MESSAGES):
            yield part
            part, size = [], 0
        part.append(item)
        size += item.size
    if part:
        yield part

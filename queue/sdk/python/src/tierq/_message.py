"""Messages to publish."""

from __future__ import annotations

import copy
from base64 import b64decode, b64encode
from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, TypedDict

from . import _check, _payload, _wire
from ._job import read_headers

if TYPE_CHECKING:
    from typing_extensions import Unpack

_MAX_BODY_BYTES = 16_383 << 10
_MAX_HEADER_BYTES = 1_040 << 10
_MAX_HEADERS = 64


class MessageOptions(TypedDict, total=False):
    """The keyword arguments of Message."""

    key: str | bytes | None
    dedup_id: str | bytes | None
    delay: _check.Duration | None
    due: datetime | None
    ttl: _check.Duration | None
    priority: int
    headers: Mapping[str, str | bytes] | None


class Message:
    """A message for Client.publish. A bad argument raises ValueError or TypeError.

    Args:
        body: The content. A str is stored as UTF-8.
        key: Orders messages in a queue with key order; up to 255 bytes.
        dedup_id: Drops a second message with this id within the queue's dedup window; up to 255 bytes. By default,
            each publish chooses a random id.
        delay: Hides the message for this many seconds.
        due: Hides the message until this time, which needs a time zone.
        ttl: Drops the message if it is not finished this many seconds after it became due.
        priority: 0 to 9, which goes first.
        headers: Up to 64 names with their values.
    """

    __slots__ = ("_dedup_id", "_fields", "_size")

    def __init__(
        self,
        body: bytes | str,
        *,
        key: str | bytes | None = None,
        dedup_id: str | bytes | None = None,
        delay: _check.Duration | None = None,
        due: datetime | None = None,
        ttl: _check.Duration | None = None,
        priority: int = 0,
        headers: Mapping[str, str | bytes] | None = None,
    ) -> None:
        self._size = 0
        self._dedup_id = dedup_id
        self._fields = _times(delay, due, ttl)
        if headers:
            self._add_headers(headers)
        self._fields["body"] = self._encode("body", body, _MAX_BODY_BYTES)
        if key is not None:
            self._fields["key"] = self._encode("key", key, 255)
        if dedup_id is not None:
            self._fields["dedupId"] = self._encode("dedup_id", dedup_id, 255)
        if _check.integer("priority", priority, 0, 9):
            self._fields["priority"] = priority

    @classmethod
    def job(
        cls,
        kind: str,
        payload: object = None,
        *,
        encoder: _payload.Encoder | None = None,
        **options: Unpack[MessageOptions],
    ) -> Message:
        """Return a job as a message, for a batch. `encoder` is like that of Client."""
        headers = options.get("headers") or {}
        if "kind" in headers:
            raise ValueError('headers: "kind" names the kind of the job: use another name')
        options["headers"] = {"kind": _check.kind(kind), **headers}
        return cls(_payload.encode(payload, encoder), **options)

    @property
    def body(self) -> bytes:
        return b64decode(self._fields["body"])

    @property
    def headers(self) -> dict[str, str]:
        """A copy of the headers, decoded as those of a Job."""
        return read_headers(self._fields.get("headers", []))

    @property
    def kind(self) -> str:
        return self.headers.get("kind", "")

    def _with_headers(self, headers: Mapping[str, str | bytes]) -> Message:
        """Return a copy that also has those of the headers whose names are free, as far as there is room."""
        own = self._fields.get("headers", [])
        names = {header["name"] for header in own}
        added = Message(b"", headers=dict([h for h in headers.items() if h[0] not in names][: _MAX_HEADERS - len(own)]))
        result = copy.copy(self)
        result._size += added._size
        result._fields = {**self._fields, "headers": own + added._fields.get("headers", [])}
        return result

    def _add_headers(self, headers: Mapping[str, str | bytes]) -> None:
        if not isinstance(headers, Mapping):
            raise TypeError(f"headers: use a dict, not {type(headers).__name__}")
        encoded = self._fields["headers"] = []
        for name, value in headers.items():
            self._size += len(_check.text("headers: a name", name, 64 << 10).encode())
            encoded.append({"name": name, "value": self._encode("headers: a value", value, _MAX_HEADER_BYTES)})
        if len(headers) > _MAX_HEADERS or self._size > _MAX_HEADER_BYTES:
            raise ValueError("headers: use at most 64, with 1,040 KiB in all")

    def _encode(self, field: str, value: str | bytes, most: int) -> str:
        raw = _check.data(field, value, most)
        self._size += len(raw)
        return b64encode(raw).decode()


def _times(delay: _check.Duration | None, due: datetime | None, ttl: _check.Duration | None) -> _wire.OutMessage:
    fields: _wire.OutMessage = {}
    if delay is not None:
        fields["delayMs"] = _check.milliseconds(_check.seconds("delay", delay, most=365 * _check.DAY))
    if ttl is not None:
        fields["ttlMs"] = _check.milliseconds(_check.seconds("ttl", ttl))
    if due is not None:
        if delay:
            raise ValueError("delay and due: set only one")
        if not isinstance(due, datetime) or due.utcoffset() is None:
            raise ValueError("due: use a datetime with a time zone, such as datetime.now(timezone.utc)")
        fields["dueUnixMs"] = max(_check.milliseconds(due.timestamp()), 1)
    return fields

"""Messages to publish."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, TypedDict

from . import _check, _wire

if TYPE_CHECKING:
    from typing_extensions import Unpack

_MAX_BODY_BYTES = 16_383 << 10
_MAX_HEADER_BYTES = 1_040 << 10
_to_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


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
    def job(cls, kind: str, payload: object = None, **options: Unpack[MessageOptions]) -> Message:
        """Return a job as a message, for a batch."""
        headers = options.get("headers") or {}
        if "kind" in headers:
            raise ValueError('headers: "kind" names the kind of the job: use another name')
        options["headers"] = {"kind": _check.kind(kind), **headers}
        try:
            body = _to_json(payload).encode()
        except TypeError as error:
            raise TypeError(f"payload: use only values that JSON has: {error}") from None
        except ValueError as error:
            raise ValueError(f"payload: use only values that JSON has: {error}") from None
        return cls(body, **options)

    def _add_headers(self, headers: Mapping[str, str | bytes]) -> None:
        if not isinstance(headers, Mapping):
            raise TypeError(f"headers: use a dict, not {type(headers).__name__}")
        encoded = self._fields["headers"] = []
        for name, value in headers.items():
            self._size += len(_check.text("headers: a name", name, 64 << 10).encode())
            encoded.append({"name": name, "value": self._encode("headers: a value", value, _MAX_HEADER_BYTES)})
        if len(headers) > 64 or self._size > _MAX_HEADER_BYTES:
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

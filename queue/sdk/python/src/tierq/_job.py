"""What a handler gets, and what it may raise."""

import contextvars
import math
import threading
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any, Generic, Literal

from . import _check, _wire

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    _Payload = TypeVar("_Payload", default=Any)
else:
    from typing import TypeVar

    _Payload = TypeVar("_Payload")


@dataclass(eq=False, slots=True)
class Job(Generic[_Payload]):
    """One attempt of a job. A test can make its own, such as Job({"to": "ada"}, attempt=2).

    Attributes:
        payload: The decoded JSON, or the result of the kind's validator. Job[Order] gives it a type.
        id: QUEUE/PARTITION/ADDRESS, which is the same in each attempt.
        idempotency_key: Stays the same through dead-letter queues, redrives and moves, and no other job ever has it.
        attempt: Counts from 1.
        max_attempts: The lower limit of the group and the kind, or None if neither is known to have one.
        redrives: How often the job has been redriven. Its attempts count from 1 again each time.
        key: The key, or "". Keys and header values are decoded as UTF-8 with "surrogateescape".
        last_failure: Why the previous attempt failed, or "".
        cancelled: Is set at the time limit, when the lease is lost, and at the end of the drain.
    """

    payload: _Payload = field(default=None, repr=False)  # type: ignore[assignment]
    _: KW_ONLY
    id: str = ""
    idempotency_key: str = field(default="", repr=False)
    kind: str = ""
    attempt: int = 1
    priority: int = 0
    key: str = field(default="", repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    last_failure: str = field(default="", repr=False)
    published_at: datetime = field(default_factory=lambda: datetime.now(timezone.utc))
    cancelled: threading.Event = field(default_factory=threading.Event, repr=False)
    queue: str = field(default="", repr=False)
    group: str = field(default="", repr=False)
    max_attempts: int | None = field(default=None, repr=False)
    redrives: int = field(default=0, repr=False)
    # A stop or a lost lease has come before the time limit, so an ordinary exception uses no attempt.
    _interrupted: bool = field(default=False, init=False, repr=False)
    _context: contextvars.Context | None = field(default=None, init=False, repr=False)

    @property
    def last_attempt(self) -> bool:
        """Whether a failure of this attempt makes the job a dead letter."""
        return self.max_attempts is not None and self.attempt >= self.max_attempts

    def raise_if_cancelled(self) -> None:
        """Raise Cancelled if the handler should stop. A handler that simply returns would finish the job."""
        if self.cancelled.is_set():
            raise Cancelled


def read_job(queue: str, group: str, max_attempts: int | None, message: _wire.Message) -> Job:
    """Return the job without its payload."""
    headers = read_headers(message.get("headers", []))
    job_id = f"{queue}/{message.get('partition', 0)}/{message.get('address', 0)}"
    published = message.get("publishedUnixMs", "0")
    return Job(
        id=job_id,
        idempotency_key=message.get("idempotencyKey") or f"{job_id}@{published}",
        kind=headers.get("kind", ""),
        attempt=message.get("attempt", 1),
        priority=message.get("priority", 0),
        key=read_text(message.get("key", "")),
        headers=headers,
        last_failure=message.get("lastFailure", ""),
        published_at=read_time(published),
        queue=queue,
        group=group,
        max_attempts=max_attempts,
        redrives=message.get("round", 0),
    )


def read_headers(headers: list[_wire.Header]) -> dict[str, str]:
    """As in Go, the first header of a name counts."""
    return {header["name"]: read_text(header.get("value", "")) for header in reversed(headers)}


def read_text(encoded: str) -> str:
    return b64decode(encoded).decode(errors="surrogateescape")


def read_time(unix_ms: str) -> datetime:
    return datetime.fromtimestamp(int(unix_ms) / 1000, timezone.utc)


def _delay(seconds: _check.Duration, most: float) -> float:
    """Cut a delay to its range, because it often comes from another service's response."""
    return min(max(_check.seconds("seconds", seconds, -math.inf, math.inf), 0), most)


class Cancelled(Exception):
    """Raised by Job.raise_if_cancelled."""


class Hold(Exception):
    """Run the job again after `seconds`, without using an attempt. Its key or group can wait too, for up to 12 h."""

    def __init__(self, seconds: _check.Duration, scope: Literal["message", "key", "group"] = "message") -> None:
        if scope not in ("message", "key", "group"):
            raise ValueError('scope: use "message", "key" or "group"')
        super().__init__(seconds, scope)
        self.seconds = _delay(seconds, 365 * _check.DAY if scope == "message" else _check.DAY / 2)
        self.scope = scope


class Retry(Exception):
    """Fail this attempt, and run the job again after `seconds` instead of the group's backoff."""

    def __init__(self, seconds: _check.Duration, reason: str = "") -> None:
        super().__init__(seconds, reason)
        self.seconds = _delay(seconds, 365 * _check.DAY)
        self.reason = str(reason)


class Reject(Exception):
    """Make the job a dead letter now."""

    def __init__(self, reason: str = "") -> None:
        super().__init__(reason)
        self.reason = str(reason)


class Release(Exception):
    """Return the job to its group now, without using an attempt."""

"""What Client.get_job returns."""

import re
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal, get_args

from . import _check, _wire
from ._job import read_headers, read_text, read_time

JobState = Literal["ready", "in_flight", "retrying", "delayed", "blocked", "dead", "finished", "moved", "unknown"]
AttemptOutcome = Literal["failed", "rejected", "expired", "lost", "unhandled", "unknown"]

_STATES: dict[str, JobState] = {f"JOB_STATE_{name.upper()}": name for name in get_args(JobState)}
_OUTCOMES: dict[str, AttemptOutcome] = {f"ATTEMPT_OUTCOME_{name.upper()}": name for name in get_args(AttemptOutcome)}


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """One delivery that did not succeed.

    Attributes:
        attempt: The number that the handler saw. It repeats after "lost" and "unhandled", which use no attempt.
        reason: One line about the error.
        detail: The error's causes and stack, as the worker has sent them.
    """

    attempt: int
    outcome: AttemptOutcome
    started_at: datetime | None
    duration: timedelta
    consumer: str
    reason: str
    detail: str = field(repr=False)
    queue: str
    group: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JobInGroup:
    """The state of a job in one group.

    Attributes:
        attempts: How many attempts the job has used.
        reason: Why the last attempt has failed, or "".
        not_before: The end of the backoff of a retrying job.
        consumer: The consumer that has leased the job, or "".
        moved_to: The new id of a moved job, or "".
        suspect: Whether the job was lost in repeated crashes of workers, and is delivered apart from other such jobs.
        unhandled_since: Since when no handler has been able to start the job.
    """

    group: str
    state: JobState
    attempts: int
    reason: str
    not_before: datetime | None
    consumer: str
    moved_to: str
    suspect: bool
    unhandled_since: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredMessage:
    """The content of a job. The key and the headers are decoded as in Job, and json.loads(body) is the payload."""

    kind: str
    body: bytes = field(repr=False)
    key: str = field(repr=False)
    headers: Mapping[str, str] = field(repr=False)
    priority: int
    published_at: datetime
    due: datetime | None
    expires_at: datetime | None


@dataclass(frozen=True, slots=True, kw_only=True)
class JobStatus:
    """What has become of a job. A state or an outcome that only a newer package knows is "unknown".

    Attributes:
        state: Sums up the groups: a job that is dead in one group is "dead".
        idempotency_key: As in Job, or "" if the message is no longer stored.
        message: None if the message is no longer stored.
        groups: The groups that were given the job, by name.
        history: The deliveries that did not succeed, oldest first. A finished job has none.
        history_omitted: How many entries the history has dropped because of its limits.
        moved_to: The ids that the job has got by moving, for example to a dead-letter queue.
        moves_forgotten: Whether a "finished" job is so old that it may have moved instead.
        current: For a job that has moved, its status in each place where it is now or has finished.
    """

    id: str
    queue: str
    partition: int
    address: int
    state: JobState
    idempotency_key: str
    message: StoredMessage | None
    groups: Mapping[str, JobInGroup]
    history: tuple[Attempt, ...]
    history_omitted: int
    moved_to: tuple[str, ...]
    moves_forgotten: bool
    current: tuple["JobStatus", ...]


def check_id(value: str) -> str:
    if not re.fullmatch(r"[^/]+/\d+/\d+(@\d+)?", _check.text("id", value, 255), re.ASCII):
        raise ValueError(f"id: use QUEUE/PARTITION/ADDRESS, such as mail/0/17, not {value[:80]!r}")
    return value


def read_status(response: _wire.GetJobResponse) -> JobStatus:
    return _status(response.get("job", {}), tuple(_status(job, ()) for job in response.get("current", [])))


def _status(job: _wire.Job, current: tuple[JobStatus, ...]) -> JobStatus:
    return JobStatus(
        id=job.get("id", ""),
        queue=job.get("queue", ""),
        partition=job.get("partition", 0),
        address=int(job.get("address", 0)),
        state=_STATES.get(job.get("state", ""), "unknown"),
        idempotency_key=job.get("idempotencyKey", ""),
        message=_message(job["message"]) if "message" in job else None,
        groups={group.group: group for group in map(_group, job.get("groups", []))},
        history=tuple(map(_attempt, job.get("history", []))),
        history_omitted=job.get("historyOmitted", 0),
        moved_to=tuple(job.get("movedTo", [])),
        moves_forgotten=job.get("movesForgotten", False),
        current=current,
    )


def _message(message: _wire.BrowsedMessage) -> StoredMessage:
    headers = read_headers(message.get("headers", []))
    return StoredMessage(
        kind=headers.get("kind", ""),
        body=b64decode(message.get("body", "")),
        key=read_text(message.get("key", "")),
        headers=headers,
        priority=message.get("priority", 0),
        published_at=read_time(message.get("publishedUnixMs", "0")),
        due=_optional_time(message.get("visibleUnixMs")),
        expires_at=_optional_time(message.get("expiresUnixMs")),
    )


def _group(group: _wire.JobInGroup) -> JobInGroup:
    return JobInGroup(
        group=group.get("group", ""),
        state=_STATES.get(group.get("state", ""), "unknown"),
        attempts=group.get("attempts", 0),
        reason=group.get("reason", ""),
        not_before=_optional_time(group.get("notBeforeUnixMs")),
        consumer=group.get("consumer", ""),
        moved_to=group.get("movedTo", ""),
        suspect=group.get("suspect", False),
        unhandled_since=_optional_time(group.get("unhandledSinceUnixMs")),
    )


def _attempt(attempt: _wire.Attempt) -> Attempt:
    return Attempt(
        attempt=attempt.get("attempt", 0),
        outcome=_OUTCOMES.get(attempt.get("outcome", ""), "unknown"),
        started_at=_optional_time(attempt.get("startedUnixMs")),
        duration=timedelta(milliseconds=int(attempt.get("durationMs", 0))),
        consumer=attempt.get("consumer", ""),
        reason=attempt.get("reason", ""),
        detail=attempt.get("detail", ""),
        queue=attempt.get("queue", ""),
        group=attempt.get("group", ""),
    )


def _optional_time(unix_ms: str | None) -> datetime | None:
    return read_time(unix_ms) if unix_ms else None

"""The settle that follows from a handler's result."""

import os
import socket
from typing import Literal, NamedTuple

from . import _wire
from ._check import milliseconds
from ._failure import describe, detail_of, members, reason_of
from ._job import Hold, Job, Reject, Release, Retry
from ._route import Route

JobOutcome = Literal["ack", "nack", "reject", "release", "interrupted"]
_SIGNALS = (Hold, Reject, Release, Retry)
# A job that no handler can start uses no attempt, so without a delay it would keep the worker and the host busy.
_LEAST_DELAY = 0.1


class Outcome(NamedTuple):
    """A method of GroupService with its own fields. Jobs with equal outcomes share a call."""

    method: str
    fields: tuple[tuple[str, object], ...] = ()
    reason: str = ""
    detail: str = ""  # of a nack or reject


ACK = Outcome("Ack", tuple(_wire.AckRequest(late=True).items()))
RELEASE = Outcome("Release")
# For a job that has not started, or that a stop has interrupted. The group's rate limit gets its token back.
GIVE_BACK = Outcome("Release", tuple(_wire.ReleaseRequest(unsent=True).items()))


def worker_name() -> str:
    return f"{socket.gethostname()[:60]}-{os.getpid()}"


def unhandled(why: str, delay: float, give_up_after: float) -> Outcome:
    """Release a job that no handler can start. It becomes a dead letter if that lasts for give_up_after."""
    request = _wire.ReleaseRequest(reason=reason_of(why), unsent=True, worker=worker_name())
    request.update({"delayMs": milliseconds(max(delay, _LEAST_DELAY)), "giveUpAfterMs": milliseconds(give_up_after)})
    return Outcome("Release", tuple(request.items()), request["reason"])


def requested_outcome(error: BaseException) -> Outcome | None:
    """Return the outcome that a handler has chosen, or None for an ordinary exception."""
    signal = _unwrap(error)
    if isinstance(signal, Hold):
        hold = signal.scope if signal.seconds and signal.scope != "message" else ""
        return Outcome("Release", tuple(_wire.ReleaseRequest(delayMs=milliseconds(signal.seconds), hold=hold).items()))
    if isinstance(signal, Reject):
        return _failure("Reject", _given_reason(signal, "rejected by the handler"), error)
    if isinstance(signal, Retry):
        return _failure("Nack", _given_reason(signal, "the handler asked for a retry"), error, signal.seconds)
    return RELEASE if isinstance(signal, Release) else None


def nack(error: BaseException, prefix: str) -> Outcome:
    inner = _unwrap(error)
    return _failure("Nack", reason_of(prefix + describe(inner), inner), error)


def for_kind(outcome: Outcome, route: Route, job: Job) -> Outcome:
    """Apply the kind's attempts and backoff to a nack. The group's own limit is left to the host."""
    if outcome.method != "Nack":
        return outcome
    if route.attempts and job.attempt >= route.attempts:
        return outcome._replace(method="Reject", fields=tuple(f for f in outcome.fields if f[0] != "delayMs"))
    if "delayMs" not in dict(outcome.fields) and (delay := route.delay_after(job)) is not None:
        return outcome._replace(fields=(*outcome.fields, ("delayMs", milliseconds(delay))))
    return outcome


def outcome_of(job: Job, error: BaseException | None) -> JobOutcome:
    """Return what a handler's exception, or None, means for its job. Only "nack" and "reject" are failures."""
    if error is None:
        return "ack"
    signal = _unwrap(error)
    if isinstance(signal, Hold | Release):
        return "release"
    if isinstance(signal, Reject):
        return "reject"
    return "interrupted" if job._interrupted and not isinstance(signal, Retry) else "nack"


def _failure(method: str, reason: str, error: BaseException, delay: float | None = None) -> Outcome:
    request = _wire.NackRequest(reason=reason, detail=detail_of(error), worker=worker_name())
    if delay is not None:
        request["delayMs"] = milliseconds(delay)
    return Outcome(method, tuple(request.items()), reason, request["detail"])


def _given_reason(signal: Reject | Retry, default: str) -> str:
    cause = signal.__cause__
    return reason_of(signal.reason or (default if cause is None else describe(cause)), cause)


def _unwrap(error: BaseException) -> BaseException:
    """Look into the exception of an asyncio.TaskGroup. A real failure wins over a Hold or the like."""
    return min(map(_unwrap, members(error)), key=lambda inner: isinstance(inner, _SIGNALS), default=error)

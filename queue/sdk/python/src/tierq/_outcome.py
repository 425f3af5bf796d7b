"""The settle that follows from a handler's result."""

import sys
from typing import NamedTuple

from . import _wire
from ._check import milliseconds
from ._job import Hold, Reject, Release, Retry

SIGNALS = (Hold, Reject, Release, Retry)


class Outcome(NamedTuple):
    """A method of GroupService with its own fields. Jobs with equal outcomes share a call."""

    method: str
    fields: tuple[tuple[str, object], ...] = ()
    failure: str = ""  # the reason of a nack or reject


ACK = Outcome("Ack")
RELEASE = Outcome("Release")


def nack(reason: str, delay: float | None = None) -> Outcome:
    request = _wire.NackRequest(reason=_shorten(reason))
    if delay is not None:
        request["delayMs"] = milliseconds(delay)
    return Outcome("Nack", tuple(request.items()), request["reason"])


def outcome_of(error: BaseException | None, *, interrupted: bool, prefix: str) -> Outcome:
    """A job that was interrupted by a stop or a lost lease is not at fault for an ordinary exception."""
    if error is None:
        return ACK
    error = _unwrap(error)
    if isinstance(error, Hold):
        hold = error.scope if error.seconds and error.scope != "message" else ""
        return Outcome("Release", tuple(_wire.ReleaseRequest(delayMs=milliseconds(error.seconds), hold=hold).items()))
    if isinstance(error, Reject):
        reason = _shorten(error.reason or "rejected by the handler")
        return Outcome("Reject", tuple(_wire.RejectRequest(reason=reason).items()), reason)
    if isinstance(error, Retry):
        cause = _describe(error.__cause__) if error.__cause__ else "the handler asked for a retry"
        return nack(error.reason or cause, error.seconds)
    if isinstance(error, Release) or interrupted:
        return RELEASE
    return nack(prefix + _describe(error))


def _unwrap(error: BaseException) -> BaseException:
    """Look into the exception of an asyncio.TaskGroup. A real failure wins over a Hold or the like."""
    if sys.version_info >= (3, 11) and isinstance(error, BaseExceptionGroup):  # noqa: F821
        return min(map(_unwrap, error.exceptions), key=lambda inner: isinstance(inner, SIGNALS))
    return error


def _describe(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}".removesuffix(": ")
    except Exception:
        return type(error).__name__


def _shorten(reason: str) -> str:
    """A host keeps 255 bytes, and an older host refuses more."""
    return reason[:255].encode(errors="replace")[:255].decode(errors="ignore")

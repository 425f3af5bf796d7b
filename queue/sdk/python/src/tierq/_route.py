"""A kind's handler with its options."""

import inspect
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from . import _check
from ._job import Job
from ._log import log

Handler = Callable[[Job], object]
Backoff = _check.Duration | Sequence[_check.Duration] | Callable[[int], _check.Duration]
_MAX_DELAYS = 100
_MAX_DELAY = 365 * _check.DAY


@dataclass(frozen=True)
class Route:
    handler: Handler
    is_async: bool
    timeout: float
    attempts: int | None
    backoff: Callable[[int], _check.Duration] | None
    validator: Callable[[Any], object] | None

    def limit_attempts(self, job: Job) -> None:
        if self.attempts:
            job.max_attempts = min(self.attempts, job.max_attempts or self.attempts)

    def delay_after(self, job: Job) -> float | None:
        """Return the pause after a failure, or None for that of the group."""
        try:
            return _delay(self.backoff(job.attempt)) if self.backoff else None
        except Exception:
            log.exception("the backoff of kind %r has failed, so that of the group is used", job.kind)
            return None


def read_backoff(backoff: Backoff | None) -> Callable[[int], _check.Duration] | None:
    if backoff is None or callable(backoff):
        return _check.optional_function("backoff", backoff, "the number of the attempt")
    delays = [_delay(delay) for delay in ([backoff] if isinstance(backoff, int | float | timedelta) else backoff)]
    if not 1 <= len(delays) <= _MAX_DELAYS:
        raise ValueError(f"backoff: use 1 to {_MAX_DELAYS} delays, not {len(delays)}")
    return lambda attempt: delays[min(attempt, len(delays)) - 1]


def check_handler(handler: Handler) -> None:
    if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("handler: the body of a generator would never run: remove the yield")
    _check.function("handler", handler, "the job")


def _delay(value: _check.Duration) -> float:
    return _check.seconds("backoff", value, 0, _MAX_DELAY)

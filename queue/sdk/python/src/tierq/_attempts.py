"""The jobs that a worker holds. Only the coordinator calls this module.

An attempt is waiting, running, cancelled, and at last ended or stuck. It waits only while another handler runs the same
job, or its key has as many handlers as key order or the group's limit allows. A stuck attempt is settled and gives up
its place, but counts as a handler until it returns. Its success still finishes the job.
"""

import asyncio
import contextvars
import json
import logging
import math
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from functools import partial

from . import _wire
from ._check import DAY
from ._errors import StuckError
from ._executor import Executor
from ._failure import describe, reason_of
from ._job import Cancelled, Job, Reject
from ._leases import Lease, Leases
from ._log import Warnings, log, log_failure
from ._outcome import ACK, GIVE_BACK, Outcome, for_kind, nack, requested_outcome, unhandled
from ._route import Route

STUCK_AFTER = 1
# A job whose earlier run is stuck comes again after this delay, and becomes a dead letter after this time.
_STUCK_DELAY = 5
_STUCK_TIMEOUT = DAY
# For this long after the success of a cancelled handler, a delivery of its job is one that has crossed the ack.
_CROSSING = 60


@dataclass(frozen=True)
class Config:
    routes: dict[str, Route]
    concurrency: int
    drain: float
    max_stuck: int
    unknown_kind_delay: float
    unknown_kind_timeout: float


@dataclass(eq=False, slots=True)
class _Attempt:
    job: Job
    body: str
    lease: Lease
    key_limit: float  # how many handlers its key may have
    deadline: float = math.inf  # of the handler, or of the wait for a stuck handler
    cancelled: bool = False
    timeout_text: str = ""  # set if the time limit has cancelled the attempt


class Attempts:
    def __init__(
        self, config: Config, leases: Leases, executor: Executor, warn: Warnings, fail: Callable[[Exception], None]
    ) -> None:
        self._config = config
        self._leases = leases
        self._executor = executor
        self._warn = warn
        self._fail = fail
        self._waiting: list[_Attempt] = []
        self._running: dict[str, _Attempt] = {}
        self._stuck: dict[str, _Attempt] = {}
        self._handlers: Counter[str] = Counter()  # running or stuck, by key
        self._succeeded: dict[tuple[str, datetime], float] = {}  # the end of _CROSSING, by identity
        self._stopping = False

    def __len__(self) -> int:
        return len(self._waiting) + len(self._running)

    @property
    def has_stuck(self) -> bool:
        return bool(self._stuck)

    def add(self, job: Job, message: _wire.Message, key_order: bool) -> None:
        key_limit = 1 if key_order else message.get("maxInFlightPerKey", math.inf)
        lease = self._leases.add(job.id, message)
        attempt = _Attempt(job, message.get("body", ""), lease, key_limit if job.key else math.inf)
        attempt.lease.on_lost = partial(self._lost, attempt)
        holder = self._running.get(job.id)
        if holder and not holder.cancelled and _identity(holder.job) == _identity(job):
            # The job came again, for example from a new home. Its handler goes on under the new lease.
            self._leases.forget(holder.lease)
            holder.lease = attempt.lease
            holder.lease.on_lost = partial(self._lost, holder)
        elif self._stopping or len(self) >= self._config.concurrency:
            self._leases.settle(attempt.lease, GIVE_BACK)
        elif not job.kind:
            self._settle(attempt, Reject('the message has no kind: set the header "kind"'))
        elif job.kind not in self._config.routes:
            why = f"unknown kind {json.dumps(job.kind[:128], ensure_ascii=False)}"
            self._postpone(attempt, unhandled(why, self._config.unknown_kind_delay, self._config.unknown_kind_timeout))
        else:
            self._config.routes[job.kind].limit_attempts(job)
            self._start_or_wait(attempt)

    def stop(self) -> None:
        self._stopping = True
        for attempt in self._running.values():
            attempt.job._interrupted = not attempt.timeout_text
        while self._waiting:
            self._leases.settle(self._waiting.pop().lease, GIVE_BACK)

    def cancel_all(self) -> None:
        for attempt in self._running.values():
            attempt.deadline = min(attempt.deadline, time.monotonic())
            self._cancel(attempt)

    def check(self, now: float) -> None:
        for attempt in [attempt for attempt in self._running.values() if attempt.deadline <= now]:
            if not attempt.cancelled:
                limit = self._config.routes[attempt.job.kind].timeout
                attempt.timeout_text = f"the time limit of {limit:g}s has passed: "
                attempt.deadline = now
                self._cancel(attempt)
            elif now >= attempt.deadline + STUCK_AFTER:
                self._abandon(attempt)
        self._succeeded = {key: end for key, end in self._succeeded.items() if end > now}
        waiting, self._waiting = self._waiting, []
        for attempt in waiting:
            self._start_or_wait(attempt)
        if blocked := [attempt for attempt in self._waiting if attempt.deadline <= now]:
            self._fail(StuckError(f"a stuck handler blocks the key of job {blocked[0].job.id}: restart the process"))

    def _start_or_wait(self, attempt: _Attempt) -> None:
        stuck, route = self._stuck.get(attempt.job.id), self._config.routes[attempt.job.kind]
        if _identity(attempt.job) in self._succeeded:
            self._leases.settle(attempt.lease, ACK)
        elif stuck and _identity(stuck.job) == _identity(attempt.job):
            self._postpone(attempt, unhandled("an earlier run of the job has not ended", _STUCK_DELAY, _STUCK_TIMEOUT))
        elif stuck or attempt.job.id in self._running or self._handlers[attempt.job.key] >= attempt.key_limit:
            blocked = stuck or sum(one.job.key == attempt.job.key for one in self._stuck.values()) >= attempt.key_limit
            attempt.deadline = min(attempt.deadline, time.monotonic() + self._config.drain) if blocked else math.inf
            self._waiting.append(attempt)
        elif route.attempts and attempt.job.attempt > route.attempts:  # Leases that ran out have used the attempts.
            why = f"the kind's attempts ({route.attempts}) are used up: {attempt.job.last_failure}"
            self._settle(attempt, Reject(why.removesuffix(": ")))
        else:
            attempt.deadline = time.monotonic() + route.timeout
            self._running[attempt.job.id] = attempt
            self._handlers[attempt.job.key] += 1
            self._executor.start(route, attempt.job, attempt.body, partial(self._ended, attempt))

    def _ended(self, attempt: _Attempt, error: BaseException | None) -> None:
        self._handlers[attempt.job.key] -= 1
        if not self._handlers[attempt.job.key]:
            del self._handlers[attempt.job.key]
        if error is None and attempt.cancelled:
            self._succeeded[_identity(attempt.job)] = time.monotonic() + _CROSSING
        if not self._stuck.pop(attempt.job.id, None):
            del self._running[attempt.job.id]
            self._settle(attempt, error)
        elif error is None:
            _log(logging.WARNING, attempt.job, "the stuck handler has succeeded, so the job is finished")
            self._leases.ack_late(attempt.lease)
        else:
            _log(logging.WARNING, attempt.job, "the stuck handler has ended with %r", reason_of(describe(error), error))

    def _lost(self, attempt: _Attempt) -> None:
        _log(logging.WARNING, attempt.job, "the lease is lost, so the job is cancelled")
        if attempt in self._waiting:
            self._waiting.remove(attempt)
        else:  # The deadline stays, because many plain handlers never look at job.cancelled.
            self._cancel(attempt)

    def _cancel(self, attempt: _Attempt) -> None:
        if not attempt.cancelled:
            attempt.cancelled = True
            attempt.job._interrupted = not attempt.timeout_text
            self._executor.cancel(attempt.job)

    def _abandon(self, attempt: _Attempt) -> None:
        self._stuck[attempt.job.id] = self._running.pop(attempt.job.id)
        _log(logging.ERROR, attempt.job, "the handler ignores cancellation, and is left running")
        self._settle(attempt, Cancelled("the handler still runs"))
        if len(self._stuck) >= self._config.max_stuck:
            self._fail(StuckError(f"{len(self._stuck)} handlers ignore cancellation: restart the process"))

    def _postpone(self, attempt: _Attempt, outcome: Outcome) -> None:
        self._warn("no handler can start the job, so it is given back: %r", outcome.reason, job=attempt.job.id)
        self._leases.settle(attempt.lease, outcome)

    def _settle(self, attempt: _Attempt, error: BaseException | None) -> None:
        """An ordinary exception uses no attempt after a stop or a lost lease, unless the time limit came first."""
        job, lease = attempt.job, attempt.lease
        if error is None:
            self._leases.settle(lease, ACK)
            return
        requested = requested_outcome(error)
        if not requested and job._interrupted:
            self._leases.settle(lease, GIVE_BACK)
            if not isinstance(error, Cancelled | asyncio.CancelledError):
                _log(logging.WARNING, job, "interrupted, so no attempt is used: %r", reason_of(describe(error), error))
            return
        outcome = requested or nack(error, attempt.timeout_text)
        if route := self._config.routes.get(job.kind):
            outcome = for_kind(outcome, route, job)
        if requested or attempt.timeout_text:
            self._leases.settle(lease, outcome)
        else:
            self._leases.settle_unless_stopped(lease, outcome)
        if outcome.detail:
            _log_failure(job, outcome, error)


def _log_failure(job: Job, outcome: Outcome, error: BaseException) -> None:
    """An ERROR is an event in an error tracker, so a failure that is known to be retried is only a WARNING."""
    final = outcome.method == "Reject" or job.max_attempts is None or job.last_attempt
    level, context = logging.ERROR if final else logging.WARNING, job._context or contextvars.copy_context()
    context.run(log_failure, level, _about(job), job.id, outcome.reason, outcome.detail, error)


def _identity(job: Job) -> tuple[str, datetime]:
    """A queue that was deleted and created again repeats its ids."""
    return job.id, job.published_at


def _log(level: int, job: Job, template: str, *args: object) -> None:
    log.log(level, "%s: " + template, _about(job), *args, extra={"job": job.id})


def _about(job: Job) -> str:
    return f"job {job.id} (kind {job.kind[:128]!r}, attempt {job.attempt})"

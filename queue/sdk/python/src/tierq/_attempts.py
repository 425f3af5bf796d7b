"""The jobs that a worker holds. Only the coordinator calls this module.

An attempt is waiting, running, cancelled, and at last ended or stuck. It waits only while another handler runs the same
job, or its key has as many handlers as key order or the group's limit allows. A stuck attempt is settled and gives up
its place, but counts as a handler until it returns.
"""

import asyncio
import math
import time
import traceback
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from . import _wire
from ._errors import StuckError
from ._executor import Executor, Route
from ._job import Cancelled, Job, Reject, Release, Retry
from ._leases import Lease, Leases
from ._log import log
from ._outcome import RELEASE, SIGNALS, outcome_of

STUCK_AFTER = 1


@dataclass(frozen=True)
class Config:
    routes: dict[str, Route]
    concurrency: int
    drain: float
    max_stuck: int
    unknown_kind_delay: float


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
    def __init__(self, config: Config, leases: Leases, executor: Executor, fail: Callable[[Exception], None]) -> None:
        self._config = config
        self._leases = leases
        self._executor = executor
        self._fail = fail
        self._waiting: list[_Attempt] = []
        self._running: dict[str, _Attempt] = {}
        self._stuck: dict[str, _Attempt] = {}
        self._handlers: Counter[str] = Counter()  # running or stuck, by key
        self._stopping = False

    def __len__(self) -> int:
        return len(self._waiting) + len(self._running)

    def add(self, job: Job, message: _wire.Message, key_order: bool) -> None:
        key_limit = 1 if key_order else message.get("maxInFlightPerKey", math.inf)
        attempt = _Attempt(job, message.get("body", ""), self._leases.add(message), key_limit if job.key else math.inf)
        attempt.lease.on_lost = partial(self._lost, attempt)
        holder = self._running.get(job.id)
        if holder and not holder.cancelled and _same(holder.job, job):
            # The job came again, for example from a new home. Its handler goes on under the new lease.
            self._leases.forget(holder.lease)
            holder.lease = attempt.lease
            holder.lease.on_lost = partial(self._lost, holder)
        elif self._stopping or len(self) >= self._config.concurrency:
            self._leases.settle(attempt.lease, RELEASE)
        elif not job.kind:
            self._settle(attempt, Reject('the message has no kind: set the header "kind"'))
        elif job.kind not in self._config.routes:
            self._settle(attempt, Retry(self._config.unknown_kind_delay, f'unknown kind "{job.kind[:128]}"'))
        else:
            self._start_or_wait(attempt)

    def stop(self) -> None:
        self._stopping = True
        while self._waiting:
            self._settle(self._waiting.pop(), Release())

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
        waiting, self._waiting = self._waiting, []
        for attempt in waiting:
            self._start_or_wait(attempt)
        if blocked := [attempt for attempt in self._waiting if attempt.deadline <= now]:
            self._fail(StuckError(f"a stuck handler blocks the key of job {blocked[0].job.id}: restart the process"))

    def _start_or_wait(self, attempt: _Attempt) -> None:
        stuck = self._stuck.get(attempt.job.id)
        if stuck and _same(stuck.job, attempt.job):
            self._settle(attempt, StuckError("an earlier attempt still runs: its handler ignores cancellation"))
        elif stuck or attempt.job.id in self._running or self._handlers[attempt.job.key] >= attempt.key_limit:
            blocked = stuck or sum(one.job.key == attempt.job.key for one in self._stuck.values()) >= attempt.key_limit
            attempt.deadline = min(attempt.deadline, time.monotonic() + self._config.drain) if blocked else math.inf
            self._waiting.append(attempt)
        else:
            route = self._config.routes[attempt.job.kind]
            attempt.deadline = time.monotonic() + route.timeout
            self._running[attempt.job.id] = attempt
            self._handlers[attempt.job.key] += 1
            self._executor.start(route, attempt.job, attempt.body, partial(self._ended, attempt))

    def _ended(self, attempt: _Attempt, error: BaseException | None) -> None:
        self._handlers[attempt.job.key] -= 1
        if not self._handlers[attempt.job.key]:
            del self._handlers[attempt.job.key]
        if self._stuck.pop(attempt.job.id, None):
            log.warning("%s: the stuck handler has returned, and its result is dropped", _about(attempt.job))
            return
        del self._running[attempt.job.id]
        if self._stopping and isinstance(error, asyncio.CancelledError):
            attempt.cancelled = True  # asyncio.run cancels all tasks when the application ends.
        self._settle(attempt, error)

    def _lost(self, attempt: _Attempt) -> None:
        log.warning("%s: the lease is lost, so the job is cancelled", _about(attempt.job))
        if attempt in self._waiting:
            self._waiting.remove(attempt)
        else:  # The deadline stays, because many plain handlers never look at job.cancelled.
            self._cancel(attempt)

    def _cancel(self, attempt: _Attempt) -> None:
        if not attempt.cancelled:
            attempt.cancelled = True
            self._executor.cancel(attempt.job)

    def _abandon(self, attempt: _Attempt) -> None:
        self._stuck[attempt.job.id] = self._running.pop(attempt.job.id)
        log.error("%s: the handler ignores cancellation, and is left running", _about(attempt.job))
        self._settle(attempt, Cancelled("the handler still runs"))
        if len(self._stuck) >= self._config.max_stuck:
            self._fail(StuckError(f"{len(self._stuck)} handlers ignore cancellation: restart the process"))

    def _settle(self, attempt: _Attempt, error: BaseException | None) -> None:
        interrupted = attempt.cancelled and not attempt.timeout_text
        outcome = outcome_of(error, interrupted=interrupted, prefix=attempt.timeout_text)
        self._leases.settle(attempt.lease, outcome)
        if error and outcome.failure:
            # With exc_info, the log would have the exception's text at any length, and with its control characters.
            frames = [] if isinstance(error, SIGNALS) else traceback.format_tb(error.__traceback__, -20)
            log.warning("%s has failed: %r%s", _about(attempt.job), outcome.failure, "".join(["\n", *frames]).rstrip())


def _same(one: Job, other: Job) -> bool:
    """A queue that was deleted and created again repeats its ids."""
    return (one.id, one.published_at) == (other.id, other.published_at)


def _about(job: Job) -> str:
    return f"job {job.id} (kind {job.kind[:128]!r}, attempt {job.attempt})"

"""The main loop of a worker. It never waits for a host or a handler, so neither can delay an extend or a stop."""

import asyncio
import math
import time

from . import _wire
from ._attempts import STUCK_AFTER, Attempts, Config
from ._errors import StuckError
from ._executor import Executor
from ._group import Group
from ._job import read_job
from ._leases import Leases
from ._log import log
from ._pipeline import Pipeline
from ._receiver import Receiver
from ._threads import Inbox, Pool

_TICK = 0.05
# A receive for less than half of the places waits this long after the previous one, so that quick jobs can end first.
_GATHER = 0.005
# With the default drain and the leave, a stop fits into the 30 s that Kubernetes allows.
_LAST_SETTLES = 2.5
_LAST_RECEIVE = 10


class Coordinator:
    def __init__(
        self, config: Config, group: Group, inbox: Inbox, pipeline: Pipeline, loop: asyncio.AbstractEventLoop | None
    ) -> None:
        self._config = config
        self._group = group
        self._inbox = inbox
        self._calls = Pool(inbox, "tierq-call")
        self._executor = Executor(inbox, pipeline, loop)
        self._leases = Leases(group, self._calls)
        self._attempts = Attempts(config, self._leases, self._executor, group.warn, self.stop)
        self._receiver = Receiver(group, self._calls, self._deliver, self.stop)
        self._tick_at = 0.0
        self._stopped_at = math.inf
        self.error: BaseException | None = None

    @property
    def stopped(self) -> bool:
        return self._stopped_at != math.inf

    def run(self) -> None:
        try:
            self._work()
            self._drain()
            self._group.leave()
        finally:
            self._attempts.cancel_all()
            self._executor.close()
            self._calls.close()
        if self.error:
            raise self.error

    def stop(self, error: BaseException | None = None) -> None:
        if not self.stopped:
            self.error, self._stopped_at = error, time.monotonic()
            if isinstance(error, Exception):  # Nobody may be waiting for the result of run_async.
                log.error("%s: the worker stops: %s", self._group, error, exc_info=error)
            self._attempts.stop()
            self._leases.stop()

    def _work(self) -> None:
        try:
            now = self._step(0)
            while not self.stopped:
                now = self._step(self._receive(now))
        except BaseException as error:  # such as the SystemExit of the application's own signal handler
            self.stop(error)

    def _drain(self) -> None:
        waited = 0.0
        while self._attempts or self._leases.unsettled or self._expects_more(waited):
            if waited >= self._config.drain + STUCK_AFTER + _LAST_SETTLES:
                break
            if waited >= self._config.drain:
                self._attempts.cancel_all()
            waited = self._step(_TICK) - self._stopped_at
        if left := len(self._attempts) + len(self._leases.unsettled):
            self._group.warn("stopping with %d unsettled jobs, which may run again", left)

    def _expects_more(self, waited: float) -> bool:
        """A receive may still bring jobs, and a stuck handler may still succeed, unless such handlers are the error."""
        if self._receiver.open_calls and waited < _LAST_RECEIVE:
            return True
        return self._attempts.has_stuck and waited < self._config.drain and not isinstance(self.error, StuckError)

    def _step(self, timeout: float) -> float:
        self._inbox.process(timeout)
        now = time.monotonic()
        if now >= self._tick_at:
            self._tick_at = now + _TICK
            self._attempts.check(now)
            self._leases.send_extends(now)
        self._leases.send_settles(now)
        return now

    def _receive(self, now: float) -> float:
        """Start a receive if one is due. Return how long the loop may wait."""
        if self._receiver.ready(now):
            places = self._config.concurrency
            free = places - len(self._attempts) - self._leases.places_taken(now, free_acks=2 * places)
            if 0 < free < places / 2 and (wait := self._receiver.ready_at + _GATHER - now) > 0:
                return wait
            if free > 0:
                self._receiver.receive(now, free)
        return _TICK

    def _deliver(self, message: _wire.Message) -> None:
        job = read_job(self._group.queue, self._group.name, self._group.max_attempts, message)
        self._attempts.add(job, message, bool(self._group.key_order))

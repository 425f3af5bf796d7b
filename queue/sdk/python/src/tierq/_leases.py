"""Extends each lease from its delivery until its settle is confirmed. Only the coordinator calls this module."""

import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from . import _wire
from ._errors import Error
from ._group import Group, Results, is_final, is_too_long, lease_of
from ._outcome import ACK, GIVE_BACK, Outcome
from ._threads import Pool
from ._transport import backoff

_MAX_RECEIPTS = 1000
_MAX_SETTLE_CALLS = 8
_SETTLE_PATIENCE = 300
# An older settle no longer slows the worker down, so that a partition that is down does not stop the others.
_RECENT = 10
# A signal to the process group also ends a handler's child processes, so the handler can fail just before the stop.
_STOP_LAG = 0.25


@dataclass(eq=False, slots=True)
class Lease:
    job: str
    receipt: str
    length: float
    extend_at: float
    on_lost: Callable[[], None] | None = None
    ended_at: float = 0  # when the job ended
    settle_at: float = 0
    failures: int = 0  # of the settle


class Leases:
    def __init__(self, group: Group, calls: Pool) -> None:
        self._group = group
        self._calls = calls
        self._held: set[Lease] = set()
        self._extending = False
        self._settling: set[Outcome] = set()  # Each has one call under way.
        self._failed: deque[tuple[float, Lease, Outcome]] = deque()  # These nacks wait for _STOP_LAG, without a place.
        self.unsettled: dict[Lease, Outcome] = {}

    def add(self, job: str, message: _wire.Message) -> Lease:
        length = lease_of(message)
        lease = Lease(job, message["receipt"], length, time.monotonic() + length / 3)
        self._held.add(lease)
        return lease

    def forget(self, lease: Lease) -> None:
        lease.on_lost = None
        self._held.discard(lease)
        self.unsettled.pop(lease, None)

    def settle(self, lease: Lease, outcome: Outcome) -> None:
        if lease in self._held or outcome is ACK:  # The ack of a lost lease may still count.
            lease.on_lost, lease.ended_at = None, time.monotonic()
            self.unsettled[lease] = outcome
        else:
            self.forget(lease)

    def ack_late(self, lease: Lease) -> None:
        """Ack a lease that has been settled. The ack gets its own Lease, because that settle may still be under way."""
        self.forget(lease)
        self.settle(Lease(lease.job, lease.receipt, lease.length, lease.extend_at), ACK)

    def settle_unless_stopped(self, lease: Lease, outcome: Outcome) -> None:
        lease.on_lost = None
        self._failed.append((time.monotonic() + _STOP_LAG, lease, outcome))

    def stop(self) -> None:
        while self._failed:
            _, lease, _ = self._failed.popleft()
            self._group.warn("the failure came just before the stop, and uses no attempt", job=lease.job)
            self.settle(lease, GIVE_BACK)

    def places_taken(self, now: float, free_acks: int) -> int:
        """Count the settles that keep their job's place. A hold must reach the host before the next receive does."""
        recent = [outcome for lease, outcome in self.unsettled.items() if now - lease.ended_at < _RECENT]
        return len(recent) - min(recent.count(ACK), free_acks)

    def send_settles(self, now: float) -> None:
        while self._failed and self._failed[0][0] <= now:
            self.settle(*self._failed.popleft()[1:])
        batches: dict[Outcome, list[Lease]] = {}
        for lease, outcome in self.unsettled.items():
            if lease.settle_at <= now and outcome not in self._settling:
                batches.setdefault(outcome, []).append(lease)
        for outcome, batch in batches.items():
            if outcome is ACK or len(self._settling) < _MAX_SETTLE_CALLS:
                del batch[_MAX_RECEIPTS:]
                self._settling.add(outcome)
                call = partial(self._group.settle, outcome, [lease.receipt for lease in batch], batch[0].length)
                self._calls.submit(call, partial(self._settled, outcome, batch))

    def _settled(self, outcome: Outcome, batch: list[Lease], results: Results) -> None:
        self._settling.remove(outcome)
        now, pause = time.monotonic(), 0.0
        for lease, result in zip(batch, results, strict=True):
            if not isinstance(result, Error):
                if warning := result.get("warning"):
                    self._group.warn("the host has adjusted a %s: %s", outcome.method, warning)
                self.forget(lease)
            elif is_final(result) or now - lease.ended_at > _SETTLE_PATIENCE:
                self._group.warn("%s has failed, so the job may run again: %s", outcome.method, result, job=lease.job)
                self.forget(lease)
            else:
                lease.failures += 1
                pause = pause or backoff(lease.failures, result)  # One pause keeps the batch together.
                lease.settle_at = now + pause
                if result.code != "SKIPPED":
                    self._group.warn("%s has failed, and is repeated: %s", outcome.method, result)

    def send_extends(self, now: float) -> None:
        if self._extending or all(lease.extend_at > now for lease in self._held):
            return
        # Leases that are nearly due share the call.
        due = (lease for lease in self._held if lease.extend_at - lease.length / 6 <= now)
        batch = sorted(due, key=lambda lease: lease.extend_at)[:_MAX_RECEIPTS]
        self._extending = True
        call = partial(self._group.extend, [lease.receipt for lease in batch], max(lease.length for lease in batch))
        self._calls.submit(call, partial(self._extended, now, batch))

    def _extended(self, sent_at: float, batch: list[Lease], results: Results) -> None:
        self._extending = False
        for lease, result in zip(batch, results, strict=True):
            if not isinstance(result, Error):
                granted = int(result.get("leaseMs", 0)) / 1000 or lease.length
                lease.extend_at = sent_at + granted / 3
            elif is_too_long(result):
                lease.extend_at = sent_at + lease.length / 3
                self._group.warn("a lease cannot be extended, and will run out: %s", result, job=lease.job)
            elif is_final(result):
                self._held.discard(lease)
                if lease.on_lost:
                    lease.on_lost()
            else:
                lease.extend_at = sent_at + min(lease.length / 30, 1)
                if lease.on_lost:
                    self._group.warn("Extend has failed, and is repeated: %s", result)

"""The calls of one consumer. Each method blocks for one try, and returns an Error instead of raising it."""

import os
from contextlib import suppress
from functools import partial

from . import _wire
from ._check import milliseconds
from ._connections import Connections
from ._declare import Declaration
from ._errors import Error, refusal
from ._log import Warnings
from ._outcome import Outcome, worker_name
from ._transport import Transport

POLL = 2
_RECEIVE_TIMEOUT = 30

Results = list[_wire.SettleResult | Error]


class Group:
    def __init__(
        self,
        transport: Transport,
        queue: str,
        name: str,
        consumer: str | None,
        lease: float | None,
        declarations: list[Declaration],
    ) -> None:
        self.transport = transport
        self.queue = queue
        self.name = name
        self.warn = Warnings(str(self))
        self.key_order: bool | None = None  # known before the first message
        self.max_attempts: int | None = None
        self._declarations = declarations  # those that are still to be applied
        self._consumer = consumer or f"{worker_name()}-{os.urandom(3).hex()}"
        self._lease = lease

    def __str__(self) -> str:
        return f"queue {self.queue}, group {self.name}"

    def receive(self, host: Connections, count: int) -> _wire.ReceiveResponse | Error:
        request = _wire.ReceiveRequest(queue=self.queue, group=self.name, consumer=self._consumer, forward=True)
        request.update({"maxMessages": count, "waitMs": milliseconds(POLL), "onePerKey": True})
        if self._lease:
            request["leaseMs"] = milliseconds(self._lease)
        try:
            while pending := self._declarations:  # An overdue receive can run beside this one.
                pending[0].apply(partial(self.transport.send, timeout=_RECEIVE_TIMEOUT, host=host))
                self._declarations = min(self._declarations, pending[1:], key=len)
            if self.key_order is None:
                located: _wire.LocateQueueResponse = self.transport.send(
                    "QueueService/LocateQueue", _wire.LocateQueueRequest(name=self.queue), _RECEIVE_TIMEOUT, host
                )
                self.key_order = located.get("ordering") == "ORDERING_KEY"
            response: _wire.ReceiveResponse = self.transport.send(
                "GroupService/Receive", request, _RECEIVE_TIMEOUT, host
            )
        except Error as error:
            return error
        if response.get("messages"):
            self.max_attempts = response.get("maxAttempts")
        return response

    def settle(self, outcome: Outcome, receipts: list[str], lease: float) -> Results:
        common = _wire.Receipts(queue=self.queue, group=self.name, receipts=receipts, forward=True, acrossHomes=True)
        timeout = min(max(lease / 5, 1), 5)  # leaves time for another host before the lease ends
        try:
            response: _wire.SettleResponse = self.transport.send_batch(
                f"GroupService/{outcome.method}", {**common, **dict(outcome.fields)}, len(receipts), timeout
            )
        except Error as error:
            return [error] * len(receipts)
        return [refusal(result) if result.get("code") else result for result in response["results"]]

    def extend(self, receipts: list[str], lease: float) -> Results:
        # An older host ends the lease if the length is absent.
        request = _wire.ExtendRequest(leaseMs=milliseconds(lease))
        return self.settle(Outcome("Extend", tuple(request.items())), receipts, lease)

    def leave(self) -> None:
        """Hand over the role of single active consumer. If this fails, the hosts do it after 10 s."""
        request = _wire.ReleaseRequest(queue=self.queue, group=self.name, leaving=self._consumer, forward=True)
        with suppress(Error):
            self.transport.send("GroupService/Release", request, 1)


def lease_of(message: _wire.Message) -> float:
    return int(message.get("leaseMs", 1)) / 1000


def is_final(error: Error) -> bool:
    """Whether repeating a settle or an extend with the same receipt is pointless."""
    if error.code in ("UNKNOWN_DELIVERY", "STALE_OWNER"):
        return True
    return not (error.retryable or error.effect == "maybe" or error.code in ("SKIPPED", "NOT_OWNER"))


def is_too_long(error: Error) -> bool:
    """Whether an extend would pass 12 h. The lease is good until its present end, which can be hours away."""
    return error.code == "INVALID_ARGUMENT"

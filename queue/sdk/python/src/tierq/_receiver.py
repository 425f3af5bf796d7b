"""Keeps one receive under way while the worker has free places. Only the coordinator calls this module."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from . import _wire
from ._connections import Connections
from ._errors import Error
from ._group import POLL, Group, is_final, is_too_long, lease_of
from ._threads import Pool
from ._transport import backoff

# After this many seconds, the next receive goes to another host. The overdue receive stays open, because each message
# of a dropped response would lose an attempt.
_OVERDUE = POLL + 2
# A queue that has just been declared elects its leader during this many tries, which need no warning.
_ELECTION_TRIES = 5


@dataclass(eq=False)
class _Poll:
    host: Connections
    overdue_at: float


class Receiver:
    def __init__(
        self, group: Group, calls: Pool, deliver: Callable[[_wire.Message], None], fail: Callable[[Error], None]
    ) -> None:
        self._group = group
        self._calls = calls
        self._deliver = deliver
        self._fail = fail
        self._current: _Poll | None = None
        self._failures = 0
        self._warned = False
        self.ready_at = 0.0
        self.open_calls = 0

    def ready(self, now: float) -> bool:
        if self._current and now >= self._current.overdue_at:
            self._group.warn("%s is slow to respond to a receive", self._current.host.address)
            self._group.transport.avoid(self._current.host, silent=True)
            self._current = None
        return self._current is None and now >= self.ready_at

    def receive(self, now: float, count: int) -> None:
        poll = self._current = _Poll(self._group.transport.choose(), now + _OVERDUE)
        self.open_calls += 1
        self._calls.submit(partial(_fetch, self._group, poll, count), partial(self._received, poll))

    def _received(self, poll: _Poll, response: _wire.ReceiveResponse | Error) -> None:
        self.open_calls -= 1
        if poll is self._current:
            self._current = None
        self.ready_at = time.monotonic()
        if isinstance(response, Error):
            self._failed(response)
            return
        self._failures = 0
        if response.get("warning") and not self._warned:
            self._warned = True
            self._group.warn("%s", response["warning"])
        for message in response.get("messages", []):
            self._deliver(message)

    def _failed(self, error: Error) -> None:
        if error.error_class in ("fatal", "permanent"):
            self._fail(error)
            return
        self._failures += 1
        self.ready_at += backoff(self._failures, error)
        if error.code != "NO_LEADER" or self._failures > _ELECTION_TRIES:
            self._group.warn("Receive has failed, and is repeated: %s", error)


def _fetch(group: Group, poll: _Poll, count: int) -> _wire.ReceiveResponse | Error:
    """Receive, in a thread of the pool. A late response may have messages that other workers have got since."""
    response = group.receive(poll.host, count)
    if not isinstance(response, Error) and time.monotonic() >= poll.overdue_at and (late := response.get("messages")):
        results = group.extend([message["receipt"] for message in late], lease_of(late[0]))
        response["messages"] = [
            message
            for message, result in zip(late, results, strict=True)
            if not isinstance(result, Error) or is_too_long(result) or not is_final(result)
        ]
    return response

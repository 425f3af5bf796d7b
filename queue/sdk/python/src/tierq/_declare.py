"""Declarations of queues, groups and schedules. The hosts compare each one with what exists."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from ._log import log

# Makes the call "Service/Method" with a request, and returns the response or raises Error.
Send = Callable[[str, Mapping[str, object]], Any]


class Declaration(NamedTuple):
    method: str
    queue: str
    name: str
    request: Mapping[str, object]

    def apply(self, send: Send) -> None:
        for warning in send(f"DeclareService/{self.method}", self.request).get("warnings", []):
            log.warning("queue %s: %r", self.queue, warning)


class Declarations:
    """The lazy declarations of one client. A later one for the same name replaces the earlier one."""

    def __init__(self) -> None:
        self._all: dict[tuple[str, str, str], Declaration] = {}

    def add(self, declaration: Declaration) -> None:
        self._all[declaration[:3]] = declaration

    def has_queue(self, queue: str) -> bool:
        return ("EnsureQueue", queue, queue) in self._all

    def in_order(self) -> list[Declaration]:
        """Queues come first, because a group can name a dead-letter queue. A schedule must find its groups."""
        order = "EnsureQueue", "EnsureGroup", "EnsureSchedule"
        return sorted(self._all.values(), key=lambda declaration: order.index(declaration.method))

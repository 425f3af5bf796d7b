"""After BACKPRESSURE, a client publishes to that queue one request at a time, until a request succeeds."""

import copy
import os
import threading
import time
from collections.abc import Callable

from ._errors import Error
from ._transport import Tries, backoff


class _Line:
    """The requests that wait for one queue. They share one backoff, which the holder of `turn` updates."""

    def __init__(self, refusal: Error) -> None:
        self.turn = threading.Lock()
        self._refusals = 0
        self.refused(refusal)

    def refused(self, refusal: Error) -> None:
        self._refusals += 1
        self.refusal = refusal
        self.ready_at = time.monotonic() + backoff(self._refusals, refusal)


class Throttle:
    """Any thread may call it. A forked child starts without lines, because a thread of its parent may have a turn."""

    def __init__(self) -> None:
        self._lines: dict[tuple[int, str], _Line] = {}

    def run(self, queue: str, tries: Tries, send: Callable[[], Error | None]) -> Error | None:
        """Call send in its turn, and return its error. Raise the queue's last refusal if the time runs out first."""
        key = os.getpid(), queue
        while line := self._lines.get(key):
            if not line.turn.acquire(timeout=tries.spare()):
                raise copy.copy(line.refusal)
            try:
                if self._lines.get(key) is line:
                    return self._run_alone(key, line, tries, send)
            finally:
                line.turn.release()
        error = send()
        if error and error.code == "BACKPRESSURE":
            self._lines.setdefault(key, _Line(error))
        return error

    def _run_alone(
        self, key: tuple[int, str], line: _Line, tries: Tries, send: Callable[[], Error | None]
    ) -> Error | None:
        pause = max(line.ready_at - time.monotonic(), 0)
        if pause > tries.spare():
            raise copy.copy(line.refusal)
        time.sleep(pause)
        error = send()
        if error is None:
            del self._lines[key]
        elif error.code == "BACKPRESSURE":
            line.refused(error)
        return error

"""Runs a client's blocking calls for event loops."""

import asyncio
import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from ._errors import Error

_T = TypeVar("_T")
_THREADS = 32


class AsyncCalls:
    """Has its own threads. In an outage, the calls would fill the loop's default executor, which is needed for DNS."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._executors: dict[int, ThreadPoolExecutor] = {}  # by process id, since a fork copies no threads

    async def run(self, function: Callable[[float], _T]) -> _T:
        """Call function with the time at which the wait for a thread began, so that its timeout can include that."""
        pid = os.getpid()
        if not (executor := self._executors.get(pid)):
            executor = self._executors.setdefault(pid, ThreadPoolExecutor(_THREADS, "tierq-client"))
        call, expired = executor.submit(function, time.monotonic()), False

        def expire() -> None:
            nonlocal expired
            expired = call.cancel()  # A call that has started ends by its own deadline.

        timer = asyncio.get_running_loop().call_later(self._timeout, expire)
        try:
            return await asyncio.wrap_future(call)
        except asyncio.CancelledError:
            if not expired:
                raise
            raise Error("DEADLINE_EXCEEDED", "the time ran out while the call waited for earlier calls") from None
        finally:
            timer.cancel()

    def close(self) -> None:
        self._executors.clear()  # An executor's threads end when it is collected.

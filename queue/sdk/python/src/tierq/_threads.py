"""The worker's threads.

One thread, the coordinator, owns all state of a worker, so that state needs no locks. Handlers and calls run
elsewhere, and post their results to the coordinator's inbox.
"""

import queue
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

_T = TypeVar("_T")


class Inbox:
    """Functions for the coordinator to call. Any thread may post, and so may a signal handler.

    Queue and Event are not safe in a signal handler. SimpleQueue.get can miss its timeout in older Pythons.
    """

    def __init__(self) -> None:
        self._functions: deque[Callable[[], None]] = deque()
        self._empty = threading.Lock()

    def open(self) -> None:
        """Take a new lock, because gevent may have patched the module threading since the worker was created."""
        self._empty = threading.Lock()

    def post(self, function: Callable[[], None]) -> None:
        self._functions.append(function)
        if self._empty.locked():
            with suppress(RuntimeError):  # Another thread was faster.
                self._empty.release()

    def process(self, timeout: float) -> None:
        """Wait for one function, and call all that have arrived."""
        self._empty.acquire(timeout=timeout)
        for _ in range(len(self._functions)):
            self._functions.popleft()()


class Pool:
    """Has as many threads as were ever busy at once. Unlike ThreadPoolExecutor, it never blocks the process's exit."""

    def __init__(self, inbox: Inbox, name: str) -> None:
        self._inbox = inbox
        self._name = name
        self._tasks: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._threads = 0
        self._busy = 0

    def submit(self, work: Callable[[], _T], done: Callable[[_T], None]) -> None:
        """Run work in a thread, and then done in the coordinator. An exception of work is raised in the coordinator."""
        if self._busy == self._threads:
            threading.Thread(target=self._serve, name=f"{self._name}-{self._threads}", daemon=True).start()
            self._threads += 1
        self._busy += 1
        self._tasks.put(lambda: self._inbox.post(partial(self._finish, done, work())))

    def close(self) -> None:
        for _ in range(self._threads):
            self._tasks.put(None)

    def _finish(self, done: Callable[[_T], None], result: _T) -> None:
        self._busy -= 1
        done(result)

    def _serve(self) -> None:
        while task := self._tasks.get():
            try:
                task()
            except BaseException as error:
                self._inbox.post(partial(_raise, error))
            del task  # An idle thread must not keep its last payload.


def _raise(error: BaseException) -> None:
    raise error

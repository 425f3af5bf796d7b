"""SIGINT and SIGTERM as a graceful stop."""

import math
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

# One stop can arrive twice: from a supervisor that signals all processes, and from a parent such as uv.
_SAME_SIGNAL = 1


@contextmanager
def on_signal(stop: Callable[[], None], enabled: bool) -> Iterator[None]:
    in_main_thread = threading.current_thread() is threading.main_thread()
    numbers = (signal.SIGINT, signal.SIGTERM) if enabled and in_main_thread else ()
    pid = os.getpid()
    same_until = math.inf

    def handle(received: int, _: object) -> None:
        nonlocal same_until
        # A process that a handler has forked must not ignore Process.terminate().
        if os.getpid() != pid or time.monotonic() > same_until:
            signal.signal(received, signal.SIG_DFL)
            signal.raise_signal(received)
        elif same_until == math.inf:
            same_until = time.monotonic() + _SAME_SIGNAL
            stop()

    previous = {number: signal.signal(number, handle) for number in numbers}
    try:
        yield
    finally:
        if same_until < math.inf:  # After a quick drain, the signal's copy may still be on its way.
            time.sleep(max(same_until - time.monotonic(), 0))
        for number, handler in previous.items():
            signal.signal(number, handler or signal.SIG_DFL)

import time
from collections.abc import Callable, Mapping


def sqs_backlog(attributes: Mapping[str, str]) -> int:
    """Count the waiting, running and delayed messages in the Attributes of GetQueueAttributes."""
    return sum(int(attributes[f"ApproximateNumberOfMessages{state}"]) for state in ("", "NotVisible", "Delayed"))


def wait_until_drained(backlog: Callable[[], int], checks: int = 30, interval: float = 10) -> None:
    """Return when the old queue was empty at several checks in a row, because its counts can lag."""
    empty = 0
    while empty < checks:
        time.sleep(interval)
        empty = 0 if backlog() else empty + 1

"""The package's logger. A record about one job has the job's id in the attribute `job`."""

import logging
import math
import re
import time

log = logging.getLogger("tierq")

# Control characters other than tabs and newlines, and the characters that change the direction of text.
_UNSAFE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


class Warnings:
    """Logs each template at most once in 10 s, so that an outage does not flood the log."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._logged_at: dict[str, float] = {}

    def __call__(self, template: str, *args: object, job: str = "") -> None:
        now = time.monotonic()
        if now - self._logged_at.get(template, -math.inf) >= 10:
            self._logged_at[template] = now
            subject = f"{self._subject}, job {job}" if job else self._subject
            log.warning("%s: " + template, subject, *args, extra={"job": job} if job else None)


def _print_detail(record: logging.LogRecord) -> bool:
    """Make formatters print the record's detail. From exc_info, they would print any length and any character."""
    if detail := getattr(record, "_detail", ""):
        record.exc_text = _UNSAFE.sub(lambda match: ascii(match[0])[1:-1], detail)
        delattr(record, "_detail")
    return True


def log_failure(level: int, subject: str, job: str, reason: str, detail: str, error: BaseException) -> None:
    """Log a failure with its exception, which is what error trackers collect."""
    exc_info = type(error), error, error.__traceback__
    log.log(level, "%s has failed: %r", subject, reason, exc_info=exc_info, extra={"job": job, "_detail": detail})


log.addFilter(_print_detail)

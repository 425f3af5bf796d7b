"""The package's logger."""

import logging
import math
import time

log = logging.getLogger("tierq")


class Warnings:
    """Logs each template at most once in 10 s, so that an outage does not flood the log."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._logged_at: dict[str, float] = {}

    def __call__(self, template: str, *args: object) -> None:
        now = time.monotonic()
        if now - self._logged_at.get(template, -math.inf) >= 10:
            self._logged_at[template] = now
            log.warning("%s: " + template, self._subject, *args)

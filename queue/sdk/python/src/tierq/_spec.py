"""The options of queues, groups and schedules, and their form in tierq.v1.

An option that is left out, 0 or False asks for nothing: something new gets the default, and something that exists keeps
its value. The hosts check the bounds.
"""

import difflib
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, NamedTuple, TypedDict

from . import _check
from ._check import Duration


class Rate(NamedTuple):
    """`count` jobs in each `period`. `burst` may go at once; by default a tenth of a second's worth."""

    count: int  # type: ignore[assignment]
    period: Duration = 1
    burst: int = 0


class QueueSpec(TypedDict, total=False):
    """The options of Client.ensure_queue."""

    partitions: int
    replicas: int
    witnesses: int
    key_order: bool
    strict_sequence: bool
    strict_durability: bool
    max_body_bytes: int
    max_bytes: int
    max_messages: int
    drop_oldest: bool
    ttl: Duration
    max_delay: Duration
    dedup_window: Duration
    log: bool
    retain_age: Duration
    retain_bytes: int
    retain_messages: int
    keep_unmatched: Duration
    keep_unmatched_bytes: int


class GroupSpec(TypedDict, total=False):
    """The options of Client.ensure_group."""

    lease: Duration
    max_attempts: int
    backoff: Duration
    backoff_factor: float
    backoff_cap: Duration
    jitter: float
    delays: Sequence[Duration]
    max_in_flight: int
    max_in_flight_per_consumer: int
    single_active_consumer: bool
    record_after: Duration
    dead_letter_queue: str
    start_latest: bool
    key_batches: bool
    unlimited_attempts: bool
    dead_at_receive: bool
    fair: bool
    rate: Rate
    rate_per_key: Rate
    max_in_flight_per_key: int
    filter: str | Sequence[str]
    replace_filter: bool


class ScheduleSpec(TypedDict, total=False):
    """The options of Client.ensure_schedule."""

    cron: str
    every: Duration
    zone: str
    missed: Literal["latest", "all", "none"]
    skip_if_pending: bool
    priority: int
    ttl: Duration
    headers: Mapping[str, str | bytes]


# Takes an option's name and value, and returns the value for the request.
_Convert = Callable[[str, Any], object]


def _count(name: str, value: int) -> int:
    return _check.integer(name, value, 0, 2**32 - 1)


def _size(name: str, value: int) -> str:
    return str(_check.integer(name, value, 0, 2**63 - 1) or "")


def _ms(name: str, value: Duration) -> int:
    return _check.milliseconds(_check.seconds(name, value))


def _text(name: str, value: str) -> str:
    return _check.text(name, value, 64 << 10) if value != "" else ""


def _switch(on: object = True) -> _Convert:
    return lambda name, value: on if _check.flag(name, value) else None


def _permille(least: float, most: float) -> _Convert:
    def convert(name: str, value: float) -> int:
        if isinstance(value, bool) or not isinstance(value, int | float) or not (value == 0 or least <= value <= most):
            raise ValueError(f"{name}: use a number from {least} to {most}")
        return round(value * 1000)

    return convert


def _list(convert: _Convert) -> _Convert:
    return lambda name, value: [convert(name, one) for one in (value if isinstance(value, list | tuple) else [value])]


def _rate(name: str, value: Rate) -> dict[str, int]:
    if not isinstance(value, Rate):
        raise TypeError(f"{name}: use a tierq.Rate, such as Rate(100, period=60)")
    return {"count": _count(name, value.count), "periodMs": _ms(name, value.period), "burst": _count(name, value.burst)}


def _missed(name: str, value: str) -> str:
    if value not in ("latest", "all", "none"):
        raise ValueError(f'{name}: use "latest", "all" or "none"')
    return f"MISSED_{value.upper()}"


# Each option has the path of its field in the request.
Table = Mapping[str, tuple[str, _Convert]]
QUEUE: Table = {
    "partitions": ("partitions", _count),
    "replicas": ("replicas", _count),
    "witnesses": ("witnesses", _count),
    "key_order": ("options.ordering", _switch("ORDERING_KEY")),
    "strict_sequence": ("options.strictSequence", _switch()),
    "strict_durability": ("options.durability", _switch("DURABILITY_STRICT")),
    "max_body_bytes": ("options.maxBodyBytes", _count),
    "max_bytes": ("options.maxBytes", _size),
    "max_messages": ("options.maxMessages", _size),
    "drop_oldest": ("options.overflow", _switch("OVERFLOW_DROP_OLDEST")),
    "ttl": ("options.ttlMs", _ms),
    "max_delay": ("options.maxDelayMs", _ms),
    "dedup_window": ("options.dedupMs", _ms),
    "log": ("options.mode", _switch("QUEUE_MODE_LOG")),
    "retain_age": ("options.retainMs", _ms),
    "retain_bytes": ("options.retainBytes", _size),
    "retain_messages": ("options.retainMessages", _size),
    "keep_unmatched": ("options.keepUnmatchedMs", _ms),
    "keep_unmatched_bytes": ("options.keepUnmatchedBytes", _size),
}
GROUP: Table = {
    "lease": ("config.leaseMs", _ms),
    "max_attempts": ("config.maxAttempts", _count),
    "backoff": ("config.backoffBaseMs", _ms),
    "backoff_factor": ("config.backoffFactorPermille", _permille(1, 100)),
    "backoff_cap": ("config.backoffCapMs", _ms),
    "jitter": ("config.jitterPermille", _permille(0.001, 1)),
    "delays": ("config.delaysMs", _list(_ms)),
    "max_in_flight": ("config.maxInFlight", _count),
    "max_in_flight_per_consumer": ("config.maxInFlightPerConsumer", _count),
    "single_active_consumer": ("config.singleActiveConsumer", _switch()),
    "record_after": ("config.recordAfterMs", _ms),
    "dead_letter_queue": ("config.deadLetterQueue", _text),
    "start_latest": ("start.at", _switch("latest")),
    "key_batches": ("config.keyBatches", _switch()),
    "unlimited_attempts": ("config.unlimitedAttempts", _switch()),
    "dead_at_receive": ("config.deadAtReceive", _switch()),
    "fair": ("config.fair", _switch()),
    "rate": ("config.limits.rate", _rate),
    "rate_per_key": ("config.limits.ratePerKey", _rate),
    "max_in_flight_per_key": ("config.limits.maxInFlightPerKey", _count),
    "filter": ("config.filter.text", _list(_text)),
    "replace_filter": ("replaceFilter", _switch()),
}
SCHEDULE: Table = {
    "cron": ("spec.cron", _text),
    "every": ("spec.everyMs", _ms),
    "zone": ("spec.zone", _text),
    "missed": ("spec.missed", _missed),
    "skip_if_pending": ("spec.skipIfPending", _switch()),
    "priority": ("spec.priority", _count),
    "ttl": ("spec.ttlMs", _ms),
}


def fill(request: dict[str, Any], table: Table, spec: Mapping[str, object]) -> dict[str, Any]:
    """Add the options to the request, and return it."""
    for name, value in spec.items():
        if name not in table:
            choices = difflib.get_close_matches(name, table, 1) or table
            raise TypeError(f"{name!r:.80} is not an option: use {', '.join(choices)}")
        path, convert = table[name]
        if value is not None and (converted := convert(name, value)):
            *parents, field = path.split(".")
            place = request
            for parent in parents:
                place = place.setdefault(parent, {})
            place[field] = converted
    return request

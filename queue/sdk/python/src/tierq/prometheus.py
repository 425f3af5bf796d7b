"""Prometheus metrics of workers, with the names and labels of the Go client's."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple, get_args
from weakref import WeakKeyDictionary

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge, Histogram

from ._client import Client
from ._job import Job
from ._outcome import JobOutcome, outcome_of

__all__ = ["instrument"]

_LABELS = "queue", "group", "kind"


class _Metrics(NamedTuple):
    handled: Counter
    duration: Histogram
    waited: Histogram
    running: Gauge


_registered: WeakKeyDictionary[CollectorRegistry, _Metrics] = WeakKeyDictionary()


def instrument(client: Client, *, registry: CollectorRegistry = REGISTRY) -> None:
    """Measure the jobs of the client's workers. Call this once, before they start."""
    if not isinstance(client, Client):
        raise TypeError(f"client: use a tierq.Client, not {type(client).__name__}")
    metrics = _registered[registry] = _registered.get(registry) or _register(registry)

    @contextmanager
    def measure(job: Job) -> Iterator[None]:
        labels = job.queue, job.group, job.kind  # Only a kind that has a handler gets here.
        # Prometheus sees no increase in a counter that begins at 1, so all outcomes begin at 0 together.
        handled = {outcome: metrics.handled.labels(*labels, outcome) for outcome in get_args(JobOutcome)}
        if job.attempt == 1 and not job.redrives:  # The time before a retry or a redrive says nothing of the backlog.
            metrics.waited.labels(*labels).observe(max(time.time() - job.published_at.timestamp(), 0))
        with metrics.running.labels(*labels).track_inprogress(), metrics.duration.labels(*labels).time():
            try:
                yield
            except BaseException as error:
                handled[outcome_of(job, error)].inc()
                raise
        handled["ack"].inc()

    client._job_middleware.append(measure)


def _register(registry: CollectorRegistry) -> _Metrics:
    return _Metrics(
        Counter(
            "tierq_worker_handled_total",
            "Handlers that have ended, by outcome: ack, nack, reject, release, or interrupted.",
            (*_LABELS, "outcome"),
            registry=registry,
        ),
        Histogram(
            "tierq_worker_duration_seconds",
            "How long handlers ran.",
            _LABELS,
            registry=registry,
            buckets=(0.001, 0.005, 0.025, 0.1, 0.25, 1, 2.5, 10, 30, 60, 300, 1800),
        ),
        Histogram(
            "tierq_worker_waited_seconds",
            "Time from a publish to its first attempt, including the message's own delay.",
            _LABELS,
            registry=registry,
            buckets=(0.005, 0.025, 0.1, 0.25, 1, 5, 15, 60, 300, 900, 3600, 21600, 86400),
        ),
        Gauge(
            "tierq_worker_running", "Handlers that run now.", _LABELS, registry=registry, multiprocess_mode="livesum"
        ),
    )

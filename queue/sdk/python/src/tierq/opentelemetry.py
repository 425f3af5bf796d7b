"""Traces from an enqueue to the attempts of its job. The application installs OpenTelemetry's SDK and an exporter."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from opentelemetry import context, propagate, trace
from opentelemetry.propagators.composite import CompositePropagator
from opentelemetry.propagators.textmap import TextMapPropagator
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from ._client import Client
from ._failure import describe, detail_of, reason_of
from ._job import Job
from ._middleware import Enqueue
from ._outcome import outcome_of
from ._publish import Published

__all__ = ["instrument"]


def instrument(client: Client, *, provider: trace.TracerProvider | None = None, link_only: bool = False) -> None:
    """Give each enqueue of the client a span, and each attempt of its workers. Call this once, before they start.

    Args:
        client: The client.
        provider: Makes the spans; by default the global provider.
        link_only: Begins a new trace for each attempt. By default the attempt is also a child of its enqueue.
    """
    if not isinstance(client, Client):
        raise TypeError(f"client: use a tierq.Client, not {type(client).__name__}")
    tracer = trace.get_tracer("tierq", tracer_provider=provider)

    @contextmanager
    def send(enqueue: Enqueue) -> Iterator[None]:
        span = tracer.start_span(f"send {enqueue.queue}", kind=trace.SpanKind.PRODUCER, attributes=_of_send(enqueue))
        with _current(span, None):
            carrier: dict[str, str] = {}
            _propagator().inject(carrier)
            # traceparent comes first, in case the message has room for only one more header.
            enqueue.headers.update(sorted(carrier.items(), key=lambda header: header[0] != "traceparent"))
            yield
            if len(enqueue.results) == 1 and isinstance(stored := enqueue.results[0], Published):
                span.set_attribute("messaging.message.id", stored.id)

    @contextmanager
    def process(job: Job) -> Iterator[None]:
        carried = _propagator().extract(job.headers, trace.set_span_in_context(trace.INVALID_SPAN))
        enqueue = trace.get_current_span(carried).get_span_context()
        token = context.attach(carried)
        try:
            span = tracer.start_span(
                f"process {job.queue}",
                trace.set_span_in_context(trace.INVALID_SPAN) if link_only else None,
                trace.SpanKind.CONSUMER,
                _of_process(job),
                [trace.Link(enqueue)] if enqueue.is_valid else [],
            )
            with _current(span, job):
                yield
        finally:
            context.detach(token)

    client.use(send)
    client._job_middleware.append(process)


@contextmanager
def _current(span: trace.Span, job: Job | None) -> Iterator[None]:
    """A hold, a release and an interruption do not mark a job's span as failed."""
    with trace.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
        try:
            yield
        except BaseException as error:
            if job is None or outcome_of(job, error) in ("nack", "reject"):
                reason, name = reason_of(describe(error), error), type(error).__qualname__
                span.set_status(trace.StatusCode.ERROR, reason)
                span.set_attribute("error.type", name)
                about = {"exception.type": name, "exception.message": reason, "exception.stacktrace": detail_of(error)}
                span.add_event("exception", about)
            raise


def _propagator() -> TextMapPropagator:
    return CompositePropagator([propagate.get_global_textmap(), TraceContextTextMapPropagator()])


def _common(operation: str, queue: str) -> dict[str, str | int]:
    return {
        "messaging.system": "tierq",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": queue,
    }


def _of_send(enqueue: Enqueue) -> dict[str, str | int]:
    attributes = _common("send", enqueue.queue)
    if len(enqueue.messages) != 1:
        attributes["messaging.batch.message_count"] = len(enqueue.messages)
    elif kind := enqueue.messages[0].kind:
        attributes["messaging.tierq.kind"] = kind[:128].encode(errors="replace").decode()
    return attributes


def _of_process(job: Job) -> dict[str, str | int]:
    return _common("process", job.queue) | {
        "messaging.destination.partition.id": job.id.partition("/")[2].partition("/")[0],
        "messaging.consumer.group.name": job.group,
        "messaging.message.id": job.id,
        "messaging.tierq.attempt": job.attempt,
        "messaging.tierq.waited_ms": max(int((time.time() - job.published_at.timestamp()) * 1000), 0),
        "messaging.tierq.kind": job.kind,
    }

"""The real SDKs, with transports in memory."""

import json

import pytest
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from prometheus_client import CollectorRegistry
from support import Queue, running, until

import tierq.opentelemetry
import tierq.prometheus
from tierq import Client, Error, Hold, Reject


@pytest.mark.parametrize("prefix", ["", "async "])
def test_sentry_gets_one_event_for_a_dead_job(tq, python, prefix):
    queue = Queue(tq, maxAttempts=3, backoffBaseMs=1)
    dead, _ = queue.put("dies", "recovers")
    process = python(f"""
        import json, sentry_sdk
        class Memory(sentry_sdk.Transport):
            def capture_envelope(self, envelope):
                if event := envelope.get_event():
                    print(json.dumps(event))
        sentry_sdk.init("http://key@127.0.0.1:1/1", transport=Memory, auto_enabling_integrations=False)
        sentry_sdk.set_tag("service", "shop")
        worker = tierq.Worker(tierq.Client(), "{queue.name}", group="g", concurrency=2)

        @worker.kind("k")
        {prefix}def handler(job):
            sentry_sdk.add_breadcrumb(message=f"{{job.payload}} {{job.attempt}}")
            sentry_sdk.set_tag(job.payload, "yes")
            if job.payload == "dies" or job.attempt == 1:
                raise RuntimeError("payment failed") from ConnectionError("the bank is down")

        worker.run()
    """)
    queue.wait(dead=1, unfinished=0)
    process.terminate()
    (event,) = map(json.loads, process.stdout)
    assert [value["type"] for value in event["exception"]["values"]] == ["ConnectionError", "RuntimeError"]
    assert [crumb["message"] for crumb in event["breadcrumbs"]["values"]] == ["dies 3"]
    own = {"tierq.job": dead.id, "tierq.queue": queue.name, "tierq.group": "g", "tierq.kind": "k", "tierq.attempt": 3}
    assert (event["tags"], event["transaction"]) == ({"service": "shop", "dies": "yes", **own}, "k")


@pytest.fixture
def provider():
    provider = TracerProvider(shutdown_on_exit=False)
    provider.exporter = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(provider.exporter))
    return provider


@pytest.mark.parametrize("link_only", [False, True])
def test_each_attempt_has_a_span_that_leads_to_its_enqueue(tq, provider, link_only):
    tierq.opentelemetry.instrument(tq, provider=provider, link_only=link_only)
    queue, errors, users = Queue(tq, maxAttempts=2, backoffBaseMs=1), [Hold(0), OSError("down")], []

    def handler(job):
        users.append(baggage.get_baggage("user"))
        if errors:
            raise errors.pop(0)

    token = context.attach(baggage.set_baggage("user", "ada"))
    with provider.get_tracer("test").start_as_current_span("request") as request:
        job = tq.enqueue(queue.name, "k")
    context.detach(token)
    with running(queue.worker(handler)):
        queue.wait(unfinished=0)
    send, _, *attempts = provider.exporter.get_finished_spans()
    assert (send.name, send.parent, send.kind) == (f"send {queue.name}", request.context, trace.SpanKind.PRODUCER)
    assert [span.status.description for span in attempts] == [None, "OSError: down", None]
    assert users == ["ada"] * 3
    for span in attempts:
        assert span.attributes["messaging.message.id"] == send.attributes["messaging.message.id"] == job.id
        assert [link.context.span_id for link in span.links] == [send.context.span_id]
        assert (span.parent and span.parent.span_id) == (None if link_only else send.context.span_id)
        assert (span.context.trace_id == request.context.trace_id) is not link_only

    with pytest.raises(Error):
        tq.enqueue("nowhere", "k")
    assert "UNKNOWN_QUEUE" in provider.exporter.get_finished_spans()[-1].status.description


def test_a_job_is_not_in_the_span_of_the_workers_caller(queue, provider):
    spans = []
    queue.put(0)
    worker = queue.worker(lambda job: (spans.append(trace.get_current_span()), worker.stop()))
    with provider.get_tracer("test").start_as_current_span("main"):
        worker.run()
    assert spans == [trace.INVALID_SPAN]


def test_metrics_count_each_outcome(tq):
    registry, queue = CollectorRegistry(), Queue(tq, maxAttempts=5, backoffBaseMs=1)
    for client in (Client(), tq):
        tierq.prometheus.instrument(client, registry=registry)
    errors = [OSError(), Hold(0), Reject(), Reject()]

    def handler(job):
        if job.payload:
            raise errors.pop(0)

    def value(name, **labels):
        labels |= {"queue": queue.name, "group": "g", "kind": "k"}
        return registry.get_sample_value(f"tierq_worker_{name}", labels)

    queue.put(0, 0, 1)
    with running(queue.worker(handler)):
        queue.wait(dead=1)
        queue.call("RedriveDeadLetters")
        until(lambda: not errors)
    outcomes = "ack", "nack", "release", "reject", "interrupted"
    assert [value("handled_total", outcome=outcome) for outcome in outcomes] == [2, 1, 1, 2, 0]
    assert [value(name) for name in ("duration_seconds_count", "waited_seconds_count", "running")] == [6, 3, 0]

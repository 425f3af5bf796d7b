"""Takes one request that enqueues a job, and prints the spans. See TestAppsShareOneTrace."""

from flask import Flask
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import tierq
import tierq.opentelemetry

exporter, provider = InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)

tq = tierq.Client()
tq.ensure_queue("orders", lazy=True)
tierq.opentelemetry.instrument(tq)
app = Flask(__name__)


@app.post("/orders")
@trace.get_tracer("shop").start_as_current_span("POST /orders", kind=trace.SpanKind.SERVER)
def create_order():
    tq.enqueue("orders", "pack", {"id": 7})
    return "", 202


assert app.test_client().post("/orders").status_code == 202
for span in exporter.get_finished_spans():
    parent = f"{span.parent.span_id:016x}" if span.parent else ""
    print(f"span {span.context.trace_id:032x},{span.context.span_id:016x},{parent},{span.name}")

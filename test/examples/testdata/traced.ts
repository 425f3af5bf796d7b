// Runs jobs that enqueue another job, and prints the spans after its stop. See TestAppsShareOneTrace.
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { type Job, TierQ } from "tierq";
import { traceEnqueues, traceJobs } from "tierq/opentelemetry";

const exporter = new InMemorySpanExporter();
const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());

const tq = new TierQ();
tq.use(traceEnqueues());
await tq.ensureQueue("shipments");

async function pack({ payload }: Job<{ id: number }>) {
  await tq.enqueue("shipments", "ship", payload);
  console.log("done", payload.id);
}

await tq.work("orders", { middleware: [traceJobs()] }, { pack });
await provider.forceFlush();
for (const span of exporter.getFinishedSpans()) {
  const { traceId, spanId } = span.spanContext();
  console.log("span", [traceId, spanId, span.parentSpanContext?.spanId, span.name].join());
}

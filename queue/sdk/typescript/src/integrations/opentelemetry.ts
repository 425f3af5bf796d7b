// The entry point tierq/opentelemetry. It uses only the API of OpenTelemetry, so the application installs an SDK.
import {
  type Attributes,
  type Context,
  context,
  propagation,
  type Span,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  type TracerProvider,
  trace,
} from "@opentelemetry/api";
import { checkFields } from "../check.js";
import { invalid, TierQError } from "../errors.js";
import { detailOf, headline, read, reasonOf } from "../failure.js";
import type { Job } from "../job.js";
import type { Enqueue, EnqueueMiddleware, Middleware } from "../middleware.js";
import { observe } from "./observe.js";
import { headersOf, spanOf } from "./traceparent.js";

export interface TraceOptions {
  /** Makes the spans. Defaults to the global provider. */
  tracerProvider?: TracerProvider;
}

export interface TraceJobsOptions extends TraceOptions {
  /** Starts a new trace for each attempt, which only links to the enqueue. This suits jobs that wait for hours. */
  linkOnly?: boolean;
}

/** Returns middleware for TierQ.use. It runs each enqueue in a span "send QUEUE", which the headers name. */
export function traceEnqueues(options: TraceOptions = {}): EnqueueMiddleware {
  const tracer = readOptions("traceEnqueues", options, []);
  return async (enqueue, next) => {
    const attributes = enqueueAttributes(enqueue);
    const span = tracer().startSpan(`send ${enqueue.queue}`, { kind: SpanKind.PRODUCER, attributes });
    const inSpan = trace.setSpan(context.active(), span);
    try {
      inject(enqueue, inSpan, span);
      const [first, second] = await context.with(inSpan, next);
      if (first && !second) span.setAttribute("messaging.message.id", first.id);
    } catch (error) {
      markFailed(span, error);
      throw error;
    } finally {
      span.end();
    }
  };
}

/** Returns a worker's middleware. It runs each attempt in a span "process QUEUE", which is a child of the enqueue. */
export function traceJobs(options: TraceJobsOptions = {}): Middleware {
  const tracer = readOptions("traceJobs", options, ["linkOnly"]);
  const { linkOnly = false } = options;
  if (typeof linkOnly !== "boolean") throw invalid("traceJobs: options.linkOnly: pass true or false");
  return (job, next) => {
    const parent = extract(job);
    const enqueue = trace.getSpanContext(parent);
    const links = enqueue ? [{ context: enqueue }] : [];
    const spanOptions = { kind: SpanKind.CONSUMER, attributes: jobAttributes(job), links, root: linkOnly };
    const span = tracer().startSpan(`process ${job.queue}`, spanOptions, parent);
    return context.with(trace.setSpan(parent, span), () =>
      observe(job, next, (outcome, error) => {
        if (outcome === "nack" || outcome === "reject") markFailed(span, error);
        span.end();
      }),
    );
  };
}

/** Returns a function that finds the tracer, because the application may set the global provider later. */
function readOptions(caller: string, options: TraceJobsOptions, further: "linkOnly"[]): () => Tracer {
  checkFields(`${caller}: options`, options, ["tracerProvider", ...further]);
  const { tracerProvider = trace } = options;
  if (typeof tracerProvider?.getTracer !== "function") {
    throw invalid(`${caller}: options.tracerProvider: pass a TracerProvider`);
  }
  return () => tracerProvider.getTracer("tierq");
}

/** Messages that all name a span of their own stay as they are. */
function inject({ messages, headers }: Enqueue, inSpan: Context, span: Span): void {
  if (messages.every((message) => message.headers?.traceparent !== undefined)) return;
  const fields = headersOf(span.spanContext()); // These come first, because a message has room for only 64 headers.
  propagation.inject(inSpan, fields);
  for (const [name, value] of Object.entries(fields)) if (value) headers[name] ??= value;
}

/** Returns the context of the job's enqueue. A span around the start of the worker is not the enqueue. */
function extract(job: Job): Context {
  const carried = propagation.extract(trace.deleteSpan(context.active()), job.headers);
  const enqueue = spanOf(job.headers);
  return enqueue ? trace.setSpanContext(carried, enqueue) : carried;
}

function markFailed(span: Span, error: unknown): void {
  const name = error instanceof TierQError ? error.code : read(error, "name");
  const type = typeof name === "string" ? name : "_OTHER";
  const message = reasonOf(headline(error), error);
  span.setStatus({ code: SpanStatusCode.ERROR, message });
  span.setAttribute("error.type", type);
  span.recordException({ name: type, message, stack: detailOf(error) });
}

function commonAttributes(operation: string, queue: string): Attributes {
  return {
    "messaging.system": "tierq",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": queue,
  };
}

function enqueueAttributes({ queue, messages }: Enqueue): Attributes {
  const attributes = commonAttributes("send", queue);
  const kind = messages[0]?.kind;
  if (messages.length !== 1) attributes["messaging.batch.message_count"] = messages.length;
  if (kind && messages.every((message) => message.kind === kind)) attributes["messaging.tierq.kind"] = kind;
  return attributes;
}

function jobAttributes(job: Job): Attributes {
  return {
    ...commonAttributes("process", job.queue),
    "messaging.destination.partition.id": job.id.split("/").at(-2),
    "messaging.consumer.group.name": job.group,
    "messaging.message.id": job.id,
    "messaging.tierq.attempt": job.attempt,
    "messaging.tierq.waited_ms": Math.max(Date.now() - job.publishedAt.getTime(), 0),
    "messaging.tierq.kind": job.kind,
  };
}

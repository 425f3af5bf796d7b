import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import { after, describe, test } from "node:test";
import { context, propagation, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CBaggagePropagator } from "@opentelemetry/core";
import { HttpInstrumentation } from "@opentelemetry/instrumentation-http";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { Hold, TierQ } from "tierq";
import { traceEnqueues, traceJobs } from "tierq/opentelemetry";
import { startProxy, startSingle } from "../hosts.js";
import { createQueue, never, range, startWorker, until, untilAborted } from "../support.js";

const newProvider = (exporter) => new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] });
const exporter = new InMemorySpanExporter();
trace.setGlobalTracerProvider(newProvider(exporter));
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
propagation.setGlobalPropagator(new W3CBaggagePropagator()); // Trace Context must travel without its propagator.
new HttpInstrumentation().enable();
const http = createRequire(import.meta.url)("node:http"); // The instrumentation patches the module at a require.

const host = await startSingle();
const plain = new TierQ({ addrs: host.addr });
const tq = new TierQ({ addrs: host.addr }).use(traceEnqueues());
after(() => host.kill());

const tracer = trace.getTracer("test");
const inSpan = (name, run) => tracer.startActiveSpan(name, (span) => run(span).finally(() => span.end()));
const idOf = (span) => span.spanContext().spanId;
const traceOf = (span) => span.spanContext().traceId;
const named = (name, from = exporter) => from.getFinishedSpans().filter((span) => span.name === name);
const spans = (name, n = 1) => until(`${n} spans "${name}" have ended`, () => named(name).length >= n && named(name));
const traced = (t, q, handlers, options) => startWorker(t, tq, q, { middleware: [traceJobs()], ...options }, handlers);

describe("tracing", { concurrency: 4 }, () => {
  test("gives a request, its job's attempts and their enqueues one trace, with the baggage", async (t) => {
    const [q, next] = [
      await createQueue(plain, { config: { maxAttempts: 2, backoffBaseMs: 1 } }),
      await createQueue(tq),
    ];
    const baggage = propagation.setBaggage(context.active(), propagation.createBaggage({ shop: { value: "7" } }));
    const { id } = await context.with(baggage, () => inSpan(t.name, () => tq.enqueue(q.name, "k", 1)));
    const shops = [];
    traced(t, q, {
      async k(job) {
        shops.push(propagation.getActiveBaggage().getEntry("shop").value);
        if (job.attempt === 1) throw new TypeError("no payment", { cause: new Error("card declined") });
        await tq.enqueue(next.name, "k", 2);
      },
    });
    const [first, second] = await spans(`process ${q.name}`, 2);
    const [[request], [send], [onward]] = [named(t.name), named(`send ${q.name}`), named(`send ${next.name}`)];
    const parents = [send, first, second, onward].map((span) => span.parentSpanContext.spanId);
    assert.deepEqual(parents, [request, send, send, second].map(idOf));
    assert.deepEqual(new Set([send, first, second, onward].map(traceOf)), new Set([traceOf(request)]));
    assert.deepEqual([send.kind, first.kind], [SpanKind.PRODUCER, SpanKind.CONSUMER]);
    assert.equal(first.links[0].context.spanId, idOf(send));
    assert.equal(send.attributes["messaging.message.id"], id);
    assert.deepEqual(shops, ["7", "7"]);

    assert.deepEqual(first.status, { code: SpanStatusCode.ERROR, message: "TypeError: no payment: card declined" });
    assert.equal(first.attributes["error.type"], "TypeError");
    assert.match(first.events[0].attributes["exception.stacktrace"], /Caused by: Error: card declined/);
    assert.equal(second.status.code, SpanStatusCode.UNSET);
    const { "messaging.tierq.waited_ms": waited, ...attributes } = second.attributes;
    assert.ok(waited >= 0);
    assert.deepEqual(attributes, {
      "messaging.system": "tierq",
      "messaging.operation.name": "process",
      "messaging.operation.type": "process",
      "messaging.destination.name": q.name,
      "messaging.destination.partition.id": "0",
      "messaging.consumer.group.name": "g",
      "messaging.message.id": id,
      "messaging.tierq.attempt": 2,
      "messaging.tierq.kind": "k",
    });
  });

  test("starts a new trace with linkOnly, in a provider of its own", async (t) => {
    const [q, own] = [await createQueue(plain), new InMemorySpanExporter()];
    await tq.enqueue(q.name, "k", 1);
    traced(t, q, { k() {} }, { middleware: [traceJobs({ linkOnly: true, tracerProvider: newProvider(own) })] });
    const job = await until("the span has ended", () => named(`process ${q.name}`, own)[0]);
    const [send] = named(`send ${q.name}`);
    assert.equal(job.parentSpanContext, undefined);
    assert.notEqual(traceOf(job), traceOf(send));
    assert.equal(job.links[0].context.spanId, idOf(send));
  });

  test("keeps a message's own context, and ignores one that is not valid", async (t) => {
    const q = await createQueue(plain);
    const [traceId, spanId] = ["a".repeat(32), "b".repeat(16)];
    const own = { traceparent: `00-${traceId}-${spanId}-01`, tracestate: "x=1" };
    const bad = ["", "x", `ff-${traceId}-${spanId}-01`, `00-${"0".repeat(32)}-${spanId}-01`, `${own.traceparent}-x`];
    await tq.enqueue(q.name, "k", 1, { headers: own });
    for (const traceparent of bad) await tq.enqueue(q.name, "k", 1, { headers: { traceparent } });
    traced(t, q, { k() {} });
    const [first, ...others] = await spans(`process ${q.name}`, 1 + bad.length);
    assert.deepEqual([traceOf(first), first.parentSpanContext.spanId], [traceId, spanId]);
    assert.equal(first.spanContext().traceState.serialize(), "x=1");
    for (const span of others) assert.deepEqual([span.parentSpanContext, span.links], [undefined, []]);
  });

  test("gives a batch one span, and the last free header to traceparent", async () => {
    const q = await createQueue(plain);
    const headers = Object.fromEntries(range(62).map((i) => [`h${i}`, ""]));
    const baggage = propagation.setBaggage(context.active(), propagation.createBaggage({ shop: { value: "7" } }));
    const stored = await context.with(baggage, () =>
      tq.enqueueMany(q.name, Array(2).fill({ kind: "k", payload: 1, headers })),
    );
    const [send, ...others] = named(`send ${q.name}`);
    assert.deepEqual([send.attributes["messaging.batch.message_count"], others], [2, []]);
    const { message } = await tq.getJob(stored[1].id);
    assert.equal(message.headers.traceparent, `00-${traceOf(send)}-${idOf(send)}-01`);
    assert.equal(message.headers.baggage, undefined);
  });

  test("marks a failed enqueue", async () => {
    await assert.rejects(tq.enqueue("missing", "k", 1), { code: "UNKNOWN_QUEUE" });
    const [send] = named("send missing");
    assert.deepEqual([send.status.code, send.attributes["error.type"]], [SpanStatusCode.ERROR, "UNKNOWN_QUEUE"]);
  });

  test("marks a stuck handler, but not a hold or a stop", async (t) => {
    const q = await createQueue(plain);
    for (const kind of ["stuck", "held", "stopped"]) await q.add(kind);
    const handlers = { stuck: never, held: () => new Hold(3600), stopped: untilAborted };
    const worker = traced(t, q, handlers, { concurrency: 3, drainMs: 0, timeoutMsByKind: { stuck: 10 } });
    await spans(`process ${q.name}`, 2);
    await worker.stop();
    const types = named(`process ${q.name}`).map(({ attributes: a }) => [a["messaging.tierq.kind"], a["error.type"]]);
    assert.deepEqual(Object.fromEntries(types), { stuck: "JOB_TIMEOUT", held: undefined, stopped: undefined });
  });

  test("adds nothing to the trace of a request that has started the worker", async (t) => {
    const q = await createQueue(plain);
    let request;
    const server = http.createServer((_, response) => {
      request = trace.getActiveSpan();
      traced(t, q, { k: () => tq.getJob(`${q.name}/0/1`) }, { leaseMs: 1000 });
      response.end();
    });
    t.after(() => server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    await (await fetch(`http://127.0.0.1:${server.address().port}`)).text();
    await q.add("k", 3);
    await q.reach("acked", 3);
    const jobs = named(`process ${q.name}`);
    const inTrace = (of) => exporter.getFinishedSpans().filter((span) => traceOf(span) === traceOf(of));
    assert.deepEqual(inTrace(request).map(idOf), [idOf(request)]);
    for (const job of jobs)
      assert.deepEqual(
        inTrace(job)
          .map(({ name }) => name)
          .sort(),
        ["POST", job.name],
      );
    assert.equal(new Set(jobs.map(traceOf)).size, 3);
  });

  test("adds nothing to a request's trace while its worker waits to declare a queue", async (t) => {
    const proxy = await startProxy("", () => null);
    const client = new TierQ({ addrs: proxy.addr });
    await client.ensureQueue("late", { lazy: true });
    await inSpan(t.name, async () => startWorker(t, client, { name: "late" }, {}, { k() {} }));
    await until("the worker has tried three times", () => proxy.bodies("EnsureQueue").length >= 3);
    const [request] = named(t.name);
    const inTrace = exporter.getFinishedSpans().filter((span) => traceOf(span) === traceOf(request));
    assert.deepEqual(inTrace.map(idOf), [idOf(request)]);
  });

  test("refuses bad options by name", () => {
    assert.throws(() => traceJobs({ link_only: true }), /traceJobs: options.*link_only/);
    assert.throws(() => traceJobs({ linkOnly: "yes" }), /options.linkOnly: pass true or false/);
    assert.throws(() => traceEnqueues({ tracerProvider: {} }), /options.tracerProvider: pass a TracerProvider/);
  });
});

// Without any middleware, a job shares no span and no Sentry scope with its caller or with another job.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { context, createContextKey, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import * as Sentry from "@sentry/node";
import { TierQ } from "tierq";
import { startSingle } from "../hosts.js";
import { createQueue, startWorker } from "../support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

/** Starts a worker inside around, and returns what k has returned for each of four jobs. */
async function observe(t, around, k) {
  const q = await createQueue(tq);
  await q.add("k", 4);
  const seen = [];
  around(() => startWorker(t, tq, q, { concurrency: 2 }, { k: (job) => seen.push(k(job)) }));
  await q.reach("acked", 4);
  return seen;
}

test("a job has the values of its caller's OpenTelemetry context, but not the span", async (t) => {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  t.after(() => context.disable());
  const key = createContextKey("tenant");
  const span = { traceId: "a".repeat(32), spanId: "b".repeat(16), traceFlags: 1 };
  const caller = trace.setSpanContext(context.active().setValue(key, "acme"), span);
  const look = () => [trace.getActiveSpan(), context.active().getValue(key)];
  assert.deepEqual(await observe(t, (start) => context.with(caller, start), look), Array(4).fill([undefined, "acme"]));
});

test("a job has its caller's Sentry tags, but its own scopes and trace", async (t) => {
  const transport = () => ({ send: async () => ({}), flush: async () => true });
  Sentry.init({ dsn: "http://key@127.0.0.1/1", transport, defaultIntegrations: false, tracesSampleRate: 1 });
  t.after(() => Sentry.close());
  const around = (start) =>
    Sentry.withIsolationScope((scope) => Sentry.startSpanManual({ name: "boot" }, () => start(scope.setTag("a", 1))));
  const traces = new Set();
  const seen = await observe(t, around, ({ id }) => {
    const scopes = [Sentry.getIsolationScope(), Sentry.getCurrentScope()];
    const tags = scopes.map((scope) => ({ ...scope.getScopeData().tags }));
    for (const scope of scopes) scope.setTag("job", id);
    traces.add(Sentry.startInactiveSpan({ name: "query" }).spanContext().traceId);
    return [Sentry.getActiveSpan(), ...tags];
  });
  assert.deepEqual(seen, Array(4).fill([undefined, { a: 1 }, {}]));
  assert.equal(traces.size, 4);
});

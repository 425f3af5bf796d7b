import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { trace } from "@opentelemetry/api";
import * as Sentry from "@sentry/node";
import { defineHandler, Hold, Reject, TierQ } from "tierq";
import { traceJobs } from "tierq/opentelemetry";
import { reportFailures } from "tierq/sentry";
import { startSingle } from "../hosts.js";
import { createQueue, gate, never, range, startWorker, untilAborted } from "../support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

// Sentry keeps its scopes in OpenTelemetry's context if it sets that library up, and otherwise by itself.
for (const enableOpenTelemetrySetup of [false, true]) {
  describe(`Sentry with enableOpenTelemetrySetup: ${enableOpenTelemetrySetup}`, { concurrency: 4 }, () => {
    const sent = [];
    const send = async ([, items]) =>
      sent.push(...items.filter(([{ type }]) => type === "event").map((item) => item[1])) && {};
    before(() => {
      const transport = () => ({ send, flush: async () => true });
      Sentry.init({
        dsn: "http://key@localhost/1",
        transport,
        spotlight: false,
        tracesSampleRate: 1,
        enableOpenTelemetrySetup,
      });
    });
    after(() => Sentry.close());

    async function eventsOf(q) {
      await Sentry.flush();
      return sent.filter((event) => event.tags?.["tierq.queue"] === q.name);
    }
    const reported = (t, q, handlers, options) =>
      startWorker(t, tq, q, { middleware: [reportFailures(Sentry)], ...options }, handlers);

    test("gets one event, with its cause, for a job that dies after three attempts", async (t) => {
      const q = await createQueue(tq, { config: { maxAttempts: 3, backoffBaseMs: 1 } });
      const secret = randomUUID();
      const { id } = await tq.enqueue(q.name, "charge", { secret }, { key: secret });
      reported(t, q, {
        charge(job) {
          Sentry.addBreadcrumb({ category: "test", message: `attempt ${job.attempt}` });
          throw new Error("payment failed", { cause: new RangeError("card declined") });
        },
      });
      await q.reach("dead", 1);
      const [event, ...others] = await eventsOf(q);
      assert.deepEqual(others, []);
      const chain = event.exception.values.map(({ type, value }) => `${type}: ${value}`);
      assert.deepEqual(chain, ["RangeError: card declined", "Error: payment failed"]);
      assert.deepEqual([event.level, event.tags["tierq.job"], event.tags["tierq.kind"]], ["error", id, "charge"]);
      assert.deepEqual([event.contexts.tierq.attempt, event.contexts.tierq.maxAttempts], [3, 3]);
      assert.deepEqual(
        event.breadcrumbs.map(({ message }) => message),
        ["attempt 3"],
      );
      assert.ok(!JSON.stringify(event).includes(secret));
    });

    test("shows no job the breadcrumbs, tags, user or trace of another", async (t) => {
      const [q, all] = [await createQueue(tq), gate()];
      await q.add("k", 8);
      let started = 0;
      async function k({ payload }) {
        Sentry.setTag(`order${payload}`, "yes");
        Sentry.setUser({ id: payload });
        Sentry.addBreadcrumb({ message: `order${payload}` });
        if (++started === 4) all.open();
        await all.opened;
        throw new Reject(`no stock for ${payload}`); // Sentry drops an event that equals the one before.
      }
      const caller = Sentry.withIsolationScope((scope) => {
        scope.setTag("region", "eu").addBreadcrumb({ message: "the caller's" });
        Sentry.startSpan({ name: "request" }, () => reported(t, q, { k }, { concurrency: 4 }));
        return scope;
      });
      await q.reach("dead", 8);
      const events = (await eventsOf(q)).sort((a, b) => a.user.id - b.user.id);
      const own = (tags) => Object.keys(tags).filter((name) => !name.startsWith("tierq."));
      assert.deepEqual(
        events.map((event) => [event.user.id, own(event.tags), event.breadcrumbs.map(({ message }) => message)]),
        range(8).map((i) => [i, ["region", `order${i}`], [`order${i}`]]),
      );
      assert.equal(new Set(events.map((event) => event.contexts.trace.trace_id)).size, 8);
      assert.deepEqual(caller.getScopeData().tags, { region: "eu" });
    });

    test("gets an event for a reject, a bad payload and a stuck handler, and none for a hold or a stop", async (t) => {
      const q = await createQueue(tq);
      for (const kind of ["held", "stopped", "done", "rejected", "stuck"]) await q.add(kind);
      await tq.publish(q.name, { body: "{", headers: { kind: "done" } });
      const handlers = {
        held: () => new Hold(3600),
        stopped: untilAborted,
        done() {},
        rejected: () => new Reject("no"),
        stuck: never,
      };
      const worker = reported(t, q, handlers, { concurrency: 6, drainMs: 0, timeoutMsByKind: { stuck: 10 } });
      await q.reach("dead", 3);
      await worker.stop();
      const events = (await eventsOf(q)).map(({ tags, exception }) => [
        tags["tierq.kind"],
        exception.values.at(-1).value,
      ]);
      assert.deepEqual(events.sort(), [
        ["done", "the payload does not decode: the body is not JSON"],
        ["rejected", "no"],
        ["stuck", "JOB_TIMEOUT: the time limit of 10 ms has passed"],
      ]);
    });

    test("gets one event at a kind's own limit", async (t) => {
      const q = await createQueue(tq, { config: { maxAttempts: 5 } });
      await q.add("k");
      reported(t, q, { k: defineHandler({ attempts: 2, backoffMs: [1] }, (job) => assert.fail(`${job.attempt}`)) });
      await q.reach("dead", 1);
      assert.deepEqual(
        (await eventsOf(q)).map((event) => event.contexts.tierq.attempt),
        [2],
      );
    });

    test("gets an event for each failure of a job without a limit", async (t) => {
      const q = await createQueue(tq, { config: { maxAttempts: 0, unlimitedAttempts: true, backoffBaseMs: 1 } });
      await q.add("k");
      reported(t, q, { k: (job) => assert.equal(job.attempt, 3) });
      await q.reach("acked", 1);
      assert.deepEqual((await eventsOf(q)).map((event) => event.contexts.tierq.attempt).sort(), [1, 2]);
    });

    if (enableOpenTelemetrySetup) {
      test("puts the event into the trace that traceJobs continues", async (t) => {
        const [q, traceId] = [await createQueue(tq), "a".repeat(32)];
        await q.add("k", 1, { headers: { traceparent: `00-${traceId}-${"b".repeat(16)}-01` } });
        const k = () => new Reject(trace.getActiveSpan().spanContext().traceId);
        reported(t, q, { k }, { middleware: [traceJobs(), reportFailures(Sentry)] });
        assert.deepEqual(await q.deadReasons(1), [traceId]);
        assert.equal((await eventsOf(q))[0].contexts.trace.trace_id, traceId);
      });
    }
  });
}

test("reportFailures says how to pass the SDK", () => {
  assert.throws(() => reportFailures(), /pass the SDK, from import \* as Sentry/);
});

// Middleware, the options of a kind, and what workers of one process share.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { after, describe, test } from "node:test";
import { rootCertificates } from "node:tls";
import { defineHandler, Hold, outcomeOf, Reject, Retry, TierQ } from "tierq";
import { startProxy, startSingle, tempFile } from "./hosts.js";
import { createQueue, gate, range, startWorker, until, untilAborted } from "./support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

const throws = (value) => () => Promise.reject(value);
const quiet = { warn() {}, error() {} };
const LONG_BACKOFF = { backoffBaseMs: 600_000, backoffCapMs: 600_000 };

// This test runs alone, because it counts the threads of the process.
test("workers share one thread and its connections, and end one by one", async (t) => {
  const [threads, proxy, connections] = [[], await startProxy(host.addr), new Set()];
  const onThread = (thread) => threads.push(thread);
  process.on("worker", onThread);
  t.after(() => process.off("worker", onThread));
  proxy.server.on("request", ({ socket }) => connections.add(socket));
  const start = (queue, options) =>
    new TierQ({ addrs: proxy.addr, logger: quiet, ...options }).startWorker(queue, { group: "g" }, { k() {} });
  const q = await createQueue(tq);
  const lasting = start(q.name);
  t.after(() => lasting.stop());
  for (const _ of range(10)) {
    const failing = start("absent");
    await assert.rejects(failing.ended, { code: "UNKNOWN_QUEUE" });
    assert.deepEqual([failing.state, failing.error.code], ["failed", "UNKNOWN_QUEUE"]);
  }
  assert.ok(connections.size < 10, `${connections.size} connections`);

  const caFile = tempFile(rootCertificates[0]);
  const secure = new TierQ({ addrs: proxy.addr, tls: { caFile }, logger: quiet });
  rmSync(caFile);
  await assert.rejects(secure.work(q.name, {}, { k() {} }), { code: "THREAD_FAILED", message: /tls.caFile/ });
  const brief = start(q.name);
  const stopped = brief.stop();
  assert.equal(brief.state, "stopping");
  await stopped;

  await q.add("k");
  await q.reach("acked", 1);
  assert.deepEqual([brief.state, lasting.state, threads.length], ["stopped", "running", 1]);
  await Promise.all([once(threads[0], "exit"), lasting.stop()]);
});

describe("a job", { concurrency: 6 }, () => {
  test("reads its own worker's context, and not that of another job or worker", async (t) => {
    const storage = new AsyncLocalStorage();
    const seen = { a: [], b: [] };
    for (const name of Object.keys(seen)) {
      const q = await createQueue(tq);
      await q.add("k", 8);
      const k = ({ id }) => {
        seen[name].push(storage.getStore());
        storage.enterWith(id);
      };
      storage.run(name, () => startWorker(t, tq, q, { concurrency: 4 }, { k }));
      await q.reach("acked", 8);
    }
    assert.deepEqual(seen, { a: Array(8).fill("a"), b: Array(8).fill("b") });
  });

  test("shows its middleware the outcome that the host then gets", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 5, ...LONG_BACKOFF } });
    const outcomes = {};
    const observe = (job, next) =>
      next().then(
        () => Object.assign(outcomes, { [job.kind]: outcomeOf(job) }),
        (error) => Promise.reject(Object.assign(outcomes, { [job.kind]: outcomeOf(job, error) }) && error),
      );
    const handlers = {
      fine() {},
      failing: throws(undefined),
      last: defineHandler({ attempts: 1 }, throws(new Error("no"))),
      held: () => new Hold(600),
      broken: assert.fail,
      long: untilAborted,
    };
    for (const kind of ["unknown", "long", "fine", "failing", "last", "held"]) await q.add(kind);
    await tq.publish(q.name, { body: "{", headers: { kind: "broken" } });
    const worker = startWorker(t, tq, q, { concurrency: 8, drainMs: 0, middleware: [observe] }, handlers);
    await q.reach("dead", 2);
    await worker.stop();
    const ends = { fine: "ack", failing: "nack", last: "reject", held: "release", broken: "reject" };
    assert.deepEqual(outcomes, { ...ends, long: "interrupted" });
    assert.equal(await q.count("acked"), 1);
  });

  test("tells its middleware of a refused settle", async (t) => {
    const q = await createQueue(tq);
    const [{ id }] = await q.add("k");
    const results = [{ code: 0x23, name: "UNKNOWN_DELIVERY", class: "nothing-to-do", effect: "EFFECT_NONE" }];
    const proxy = await startProxy(host.addr, ({ method, pass }) =>
      method === "Ack" ? { body: { results } } : pass(),
    );
    const refused = gate();
    const layer = Object.assign((_, next) => next(), { onRefusedSettle: refused.open });
    startWorker(t, new TierQ({ addrs: proxy.addr }), q, { middleware: [layer] }, { k() {} });
    assert.deepEqual(await refused.opened, { queue: q.name, group: "g", id, code: "UNKNOWN_DELIVERY" });
  });

  test("gets its kind's backoff and attempts, and only its last failure is an error", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 10, ...LONG_BACKOFF } });
    await q.add("k");
    const [proxy, entries, seen] = [await startProxy(host.addr), [], []];
    const error = new Error("no payment", { cause: new Error("refused") });
    const k = defineHandler({ attempts: 5, backoffMs: [1, 2] }, ({ attempt, maxAttempts, lastAttempt }) => {
      seen.push([maxAttempts, lastAttempt]);
      throw attempt === 4 ? new Retry(0.007, "busy", { cause: error }) : error;
    });
    const note = (level) => (message, fields) => message.includes("a job has failed") && entries.push([level, fields]);
    const logger = { warn: note("warn"), error: note("error") };
    startWorker(t, new TierQ({ addrs: proxy.addr, logger }), q, { logger: undefined }, { k });
    assert.deepEqual(await q.deadReasons(1), ["no payment: refused"]);
    assert.deepEqual([...new Map(proxy.bodies("Nack").map((b) => [b.receipts[0], b.delayMs])).values()], [1, 2, 2, 7]);
    assert.match(proxy.bodies("Reject")[0].detail, /Caused by: Error: refused/);
    assert.deepEqual(seen, [...Array(4).fill([5, false]), [5, true]]);
    assert.deepEqual(
      entries.map(([level]) => level),
      ["warn", "warn", "warn", "warn", "error"],
    );
    assert.equal(entries[4][1].err, error);
    assert.deepEqual(Object.keys(entries[4][1]), ["queue", "group", "job", "kind", "attempt", "error", "stack"]);
  });

  test("is rejected without running if others have used its kind's attempts", async (t) => {
    const q = await createQueue(tq, { config: { unlimitedAttempts: true, backoffBaseMs: 1 } });
    await q.add("k");
    const group = { queue: q.name, group: "g" };
    const { messages } = await until("a receive", () =>
      tq.call("GroupService", "Receive", { ...group, waitMs: 20_000 }),
    );
    await tq.call("GroupService", "Nack", { ...group, receipts: [messages[0].receipt], reason: "out of memory" });
    startWorker(t, tq, q, {}, { k: defineHandler({ attempts: 1 }, () => new Reject("it has run")) });
    assert.match((await q.deadReasons(1))[0], /attempts .*used up.*: out of memory$/);
  });

  test("keeps its kind's last attempt if a stop interrupts it", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 5 } });
    await q.add("k");
    const k = defineHandler({ attempts: 1 }, () => {
      setImmediate(() => worker.stop());
      throw new Error("the child has died");
    });
    const worker = startWorker(t, tq, q, {}, { k });
    await worker.ended;
    await q.reach("ready", 1);
  });

  test("has the headers of the enqueue middleware", async (t) => {
    const q = await createQueue(tq);
    const client = new TierQ({ addrs: host.addr }).use((enqueue, next) => {
      Object.assign(enqueue.headers, { trace: "t", own: "added", kind: "other" });
      return next();
    });
    const seen = gate();
    await client.enqueue(q.name, "k", 1, { headers: { own: "mine" } });
    startWorker(t, tq, q, {}, { k: seen.open });
    assert.deepEqual({ ...(await seen.opened).headers }, { kind: "k", own: "mine", trace: "t" });
  });
});

test("enqueue middleware wraps a call once, and cannot confirm what was not stored", async () => {
  const q = await createQueue(tq);
  const calls = [];
  const client = new TierQ({ addrs: host.addr }).use(async ({ queue, messages }, next) => {
    calls.push([
      queue,
      messages.length,
      await next().then(
        (results) => results.length,
        (error) => error.name,
      ),
    ]);
  });
  await client.publish(q.name, Array(1500).fill({ body: "" }));
  await assert.rejects(client.enqueue("absent", "k", 1), { code: "UNKNOWN_QUEUE" });
  await assert.rejects(client.enqueueMany("absent", [{ kind: "k", payload: 1 }]), { name: "BatchError" });
  assert.deepEqual(calls, [
    [q.name, 1500, 1500],
    ["absent", 1, "TierQError"],
    ["absent", 1, "BatchError"],
  ]);
  await assert.rejects(client.use(() => {}).enqueue(q.name, "k", 1), /without calling next/);
});

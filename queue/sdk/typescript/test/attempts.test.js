// A job pays only for its own failures, and each failure can be read.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { Reject, Retry, TierQ } from "tierq";
import { detailOf, headline, reasonOf } from "../dist/failure.js";
import { freeAddr, startProxy, startSingle } from "./hosts.js";
import { createQueue, gate, startWorker, until, untilAborted } from "./support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

describe("an attempt", { concurrency: 6 }, () => {
  test("is not used by an unknown kind, and neither is a rate token", async (t) => {
    const q = await createQueue(tq, { config: { limits: { ratePerKey: { count: 1, periodMs: 86_400_000 } } } });
    const [job] = await q.add("constructor", 1, { key: "a" });
    const old = startWorker(t, tq, q, { unknownKindDelayMs: 0 }, { k() {} });
    await until("the job is given back", async () => (await q.history(job)).length > 0);
    assert.deepEqual(await q.history(job), ['unhandled: unknown kind "constructor"']);
    await old.logs(new RegExp(`"job":"${job.id}".*unknown kind`));
    const run = gate();
    startWorker(t, tq, q, {}, { constructor: run.open });
    assert.equal((await run.opened).attempt, 1);
  });

  test("is not needed to end an unknown kind after its timeout", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 1000 } });
    await q.add("new");
    startWorker(t, tq, q, { unknownKindDelayMs: 100, unknownKindTimeoutMs: 300 }, { k() {} });
    assert.match((await q.deadReasons(1))[0], /unknown kind "new"/);
  });

  for (const draining of [false, true]) {
    test(`that succeeds late finishes a dead letter${draining ? ", also during the drain" : ""}`, async (t) => {
      const q = await createQueue(tq);
      await q.add("k");
      const finish = gate();
      const worker = startWorker(t, tq, q, { timeoutMs: 10, drainMs: 90_000 }, { k: () => finish.opened });
      await q.reach("dead", 1);
      if (draining) worker.stop();
      await q.add("k", 1, { delayMs: 600_000 }); // A worker that did not wait for the handler would stop meanwhile.
      finish.open();
      await q.reach("dead", 0);
      await worker.stop();
    });
  }

  test("is not used by a redelivery behind a stuck handler, which also keeps no slot", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 2, backoffBaseMs: 1 } });
    const [job] = await q.add("slow");
    const finish = gate();
    const slow = t.mock.fn(() => finish.opened);
    startWorker(t, tq, q, { timeoutMsByKind: { slow: 10 } }, { slow, quick() {} });
    await until("the job is given back", async () => /^unhandled: an earlier/.test((await q.history(job))[1]));
    await q.add("quick");
    await q.reach("acked", 1);
    finish.open();
    await q.reach("acked", 2);
    assert.deepEqual([slow.mock.callCount(), await q.count("deadTotal")], [1, 0]);
  });

  test("does not run again if the host refuses its late ack", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 2, backoffBaseMs: 1 } });
    await q.add("k");
    const refusals = [{ code: 0x23, name: "UNKNOWN_DELIVERY", class: "nothing-to-do", effect: "EFFECT_NONE" }];
    const proxy = await startProxy(host.addr, ({ method, body, pass }) => {
      if (method === "Ack" && refusals.length > 0) return { body: { results: refusals.splice(0) } };
      return pass(method === "Release" ? { ...body, delayMs: 100 } : body);
    });
    const finish = gate();
    const k = t.mock.fn(() => finish.opened);
    await startWorker(t, new TierQ({ addrs: proxy.addr }), q, { timeoutMs: 10 }, { k }).logs(/an earlier run/);
    finish.open();
    await q.reach("acked", 1);
    assert.equal(k.mock.callCount(), 1);
  });

  test("that succeeds after a lost lease finishes the job", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 5 } });
    await q.add("k");
    const claim = { queue: q.name, group: "g", consumer: "other", leaseMs: 600_000 };
    const k = async (job) => {
      await until("the job is claimed", async () => (await tq.call("GroupService", "ClaimIdle", claim)).messages);
      await untilAborted(job).catch(() => {});
    };
    startWorker(t, tq, q, { leaseMs: 3000 }, { k });
    await q.reach("acked", 1);
  });

  test("is not used by a failure just before or during a stop, except by a reject or a retry", async (t) => {
    const q = await createQueue(tq);
    for (const kind of ["during", "reject", "retry", "before"]) await q.add(kind);
    const proxy = await startProxy(host.addr);
    const atStop = (error) => () => untilAborted(worker).catch(() => Promise.reject(error));
    const handlers = {
      during: atStop(new Error("the child has died")),
      reject: atStop(new Reject("no")),
      retry: atStop(new Retry(0, "later")),
      before() {
        setImmediate(() => worker.stop());
        throw new Error("the child has died");
      },
    };
    const worker = startWorker(t, new TierQ({ addrs: proxy.addr }), q, { concurrency: 4 }, handlers);
    await worker.ended;
    assert.deepEqual(await q.deadReasons(2), ["no", "later"]);
    await q.reach("ready", 2);
    const releases = proxy.bodies("Release").filter((body) => body.receipts);
    assert.ok(releases.length > 0 && releases.every((body) => body.unsent && !body.reason));
  });

  test("that fails is in the log and the history, with its cause and its stack", async (t) => {
    const q = await createQueue(tq, { partitions: 2, config: { maxAttempts: 2, backoffBaseMs: 1 } });
    const { id } = await tq.enqueue(q.name, "charge", { cents: 5 }, { key: "a", priority: 2, ttlMs: 3_600_000 });
    const [proxy, closed] = [await startProxy(host.addr), await freeAddr()];
    const charge = () => fetch(`http://${closed}`).catch((cause) => Promise.reject(new Error("no payment", { cause })));
    const worker = startWorker(t, new TierQ({ addrs: proxy.addr }), q, { consumer: "me" }, { charge });
    const reason = `no payment: connect ECONNREFUSED ${closed}`;
    assert.deepEqual(await q.deadReasons(1), [reason]);
    const status = await tq.getJob(id);
    const { state, groups, history, message } = status;
    assert.deepEqual([status.id, state, groups.g.state, groups.g.attempts], [id, "dead", "dead", 2]);
    assert.deepEqual(
      history.map(({ startedAt, durationMs, detail, ...facts }) => facts),
      [1, 2].map((attempt) => ({ attempt, outcome: "failed", consumer: "me", reason, queue: q.name, group: "g" })),
    );
    assert.match(history[1].detail, /attempts\.test\.js:\d+.*TypeError: fetch failed.*Error: connect ECONNREFUSED/s);
    assert.ok(history[1].durationMs > 0 && message.expiresAt - history[1].startedAt > 600_000);
    assert.deepEqual(
      [message.kind, `${message.body}`, message.key, message.priority],
      ["charge", '{"cents":5}', "a", 2],
    );
    assert.deepEqual(await tq.getJob(status.idempotencyKey), status);
    assert.ok(proxy.bodies("Nack")[0].worker.endsWith(`-${process.pid}`));
    const logged = JSON.stringify({ job: id, kind: "charge", attempt: 2, error: reason, stack: history[1].detail });
    assert.ok(worker.log.some((line) => line.endsWith(logged.slice(1))));
  });

  test("shares a bounded number of calls with many different failures", async (t) => {
    const q = await createQueue(tq);
    await q.add("k", 100);
    const [full, calls] = [gate(), { open: 0, most: 0 }];
    const proxy = await startProxy(host.addr, async ({ method, pass }) => {
      if (method !== "Reject") return pass();
      calls.most = Math.max(calls.most, ++calls.open);
      if (calls.open === 32) full.open();
      return full.opened.then(() => pass()).finally(() => calls.open--);
    });
    const k = ({ id }) => new Reject(id);
    startWorker(t, new TierQ({ addrs: proxy.addr }), q, { concurrency: 100 }, { k });
    await q.reach("dead", 100);
    assert.equal(calls.most, 32);
  });
});

describe("getJob", { concurrency: 2 }, () => {
  test("follows a job to its dead-letter queue", async (t) => {
    const letters = await createQueue(tq);
    const q = await createQueue(tq, { config: { deadLetterQueue: letters.name } });
    const [{ id }] = await q.add("k");
    const k = t.mock.fn(({ id: own }) => own === id && new Reject("no"));
    startWorker(t, tq, q, {}, { k });
    await until("the job has moved", async () => (await tq.getJob(id)).state === "moved");
    const { movedTo, current } = await tq.getJob(id);
    assert.deepEqual([movedTo, current[0].queue], [[current[0].id], letters.name]);
    assert.deepEqual(await letters.history(current[0]), ["rejected: no"]);
    startWorker(t, tq, letters, {}, { k });
    await until("the letter has finished", async () => (await tq.getJob(movedTo[0])).state === "finished");
    const [first, second] = k.mock.calls.map((call) => call.arguments[0]);
    assert.deepEqual([second.id, second.idempotencyKey], [movedTo[0], first.idempotencyKey]);
  });

  test("refuses what is no job", async () => {
    const q = await createQueue(tq);
    await assert.rejects(tq.getJob(`${q.name}/0/99`), { code: "UNKNOWN_MESSAGE" });
    for (const id of ["17", 17, undefined]) await assert.rejects(tq.getJob(id), /id: use QUEUE\/PARTITION\/ADDRESS/);
  });
});

test("any thrown value has a reason with its root cause, and a detail", () => {
  const circle = new Error("a");
  circle.cause = new Error("b", { cause: circle });
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  const both = new AggregateError([new RangeError("b"), "c"]);
  const rows = [
    [new Error("a\nb", { cause: both }), "a b", /Error 1: RangeError: b.*\nError 2: c$/s],
    [new Error("x", { cause: both }), "x: RangeError: b", /Caused by: AggregateError/],
    [new Error("é".repeat(9999), { cause: "b" }), `${"é".repeat(126)}: b`, /\[\.\.\.\].*Caused by: b$/s],
    [Object.assign(new Error("later"), { stack: "at x", token: "SECRET" }), "later", /^later\nat x$/],
    [new TypeError("fetch failed", { cause: new Error("refused") }), "TypeError: fetch failed: refused", /Caused by/],
    [{ status: 503 }, "{ status: 503 }", /status: 503/],
    [circle, "a", /Caused by: Error: b/],
    [Object.defineProperty(new Error("a"), "cause", { get: assert.fail }), "a", /^Error: a/],
    [revoked.proxy, "a value without a text was thrown", /without a text/],
    [null, "null", /^null$/],
  ];
  for (const [thrown, reason, pattern] of rows) {
    const detail = detailOf(thrown);
    assert.equal(reasonOf(headline(thrown), thrown), reason);
    assert.match(detail, pattern);
    assert.ok(Buffer.byteLength(detail) <= 8192 && !/SECRET|\ufffd/.test(detail));
  }
});

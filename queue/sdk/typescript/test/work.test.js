import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Hold, Reject, Release, Retry, TierQ } from "tierq";
import { startProxy, startSingle } from "./hosts.js";
import { createQueue, gate, never, range, startWorker, until, untilAborted } from "./support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

const ORDERED = { options: { ordering: "ORDERING_KEY" } };
const throws = (value) => () => Promise.reject(value);

describe("a worker", { concurrency: 6 }, () => {
  test("releases the jobs of a receive that is answered late", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: 600_000 } });
    await q.add("k", 3);
    const thaw = gate();
    const frozen = await startProxy(host.addr, ({ pass }) => pass().finally(() => thaw.opened));
    const worker = startWorker(t, new TierQ({ addrs: [frozen.addr, host.addr] }), q, { concurrency: 3 }, { k() {} });
    await worker.logs(/no answer within/);
    thaw.open();
    await q.reach("acked", 3);
  });

  test("gives a handler the job's facts", async (t) => {
    const q = await createQueue(tq, {
      partitions: 4,
      config: { maxAttempts: 2, backoffBaseMs: 600_000, backoffCapMs: 600_000 },
    });
    const { id } = await tq.enqueue(q.name, "grüße", { to: "😀" }, { key: "a\0\n", priority: 3, headers: { h: "é" } });
    const seen = gate();
    startWorker(t, tq, q, {}, { grüße: (job) => (job.attempt === 1 ? new Retry(0, "busy") : seen.open(job)) });
    const { signal, publishedAt, headers, idempotencyKey, ...facts } = await seen.opened;
    const content = { kind: "grüße", payload: { to: "😀" }, body: '{"to":"😀"}', key: "a\0\n", priority: 3 };
    const attempts = { attempt: 2, maxAttempts: 2, lastAttempt: true, redrives: 0, lastFailure: "busy" };
    assert.deepEqual(facts, { id, queue: q.name, group: "g", ...attempts, ...content });
    assert.equal(idempotencyKey, `${id}@${publishedAt.getTime()}`);
    assert.deepEqual({ ...headers }, { kind: "grüße", h: "é" });
    assert.ok(!signal.aborted && Math.abs(publishedAt - Date.now()) < 600_000);
  });

  test("records why a job has failed, and logs neither key nor payload", async (t) => {
    const q = await createQueue(tq);
    const handlers = {
      long: throws(new Error("é".repeat(5000))),
      half: throws("\ud83d"),
      bare: throws(Object.create(null)),
      nothing: throws(undefined),
      slow: untilAborted,
    };
    for (const kind of Object.keys(handlers)) await tq.enqueue(q.name, kind, "SECRET", { key: "SECRET" });
    const worker = startWorker(t, tq, q, { timeoutMsByKind: { slow: 20 } }, handlers);
    assert.deepEqual(await q.deadReasons(5), [
      "é".repeat(127),
      "\ufffd",
      "a value without a text was thrown",
      "undefined",
      "the time limit of 20 ms has passed",
    ]);
    assert.equal(worker.log.filter((line) => line.includes("a job has failed")).length, 5);
    assert.doesNotMatch(worker.log.join(), /SECRET/);
  });

  test("rejects at once, but delays an unknown kind", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 100 } });
    await q.add("new");
    await q.add("k");
    await tq.publish(q.name, [{ body: "{}" }, { body: "SECRET", headers: { kind: "k" } }]);
    startWorker(t, tq, q, {}, { k: throws(new Error("wrapped", { cause: new Reject("no such user") })) });
    assert.deepEqual(await q.deadReasons(3), [
      "no such user",
      'the message has no kind: set the header "kind"',
      "the payload does not decode: the body is not JSON",
    ]);
    assert.equal(await q.count("unfinished"), 1);
  });

  test("uses no attempt for a hold or a release", async (t) => {
    const q = await createQueue(tq);
    await q.add("k", 1, { key: "a" });
    const outcomes = [
      new Release(),
      new Hold(0.05),
      new Hold(-1, "key"),
      new Hold(0.05, "group"),
      new Hold(0.05, "key"),
    ];
    const worker = startWorker(t, tq, q, {}, { k: () => outcomes.length > 0 && Promise.reject(outcomes.shift()) });
    await q.reach("acked", 1);
    assert.equal(outcomes.length, 0);
    await worker.logs(/the host has adjusted a call of Release/);
  });

  test("holds a key before it takes the next job", async (t) => {
    const q = await createQueue(tq, { config: { fair: true } });
    await q.add("limited", 5, { key: "a" });
    await q.add("free", 5, { key: "b" });
    const limited = t.mock.fn(throws(new Hold(Infinity, "key")));
    startWorker(t, tq, q, {}, { limited, free() {} });
    await q.reach("acked", 5);
    assert.equal(limited.mock.callCount(), 1);
  });

  test("leases only as many jobs as it runs, and keeps the group's lease", async (t) => {
    const q = await createQueue(tq, { partitions: 4, config: { leaseMs: 6000 } });
    await q.add("k", 200);
    const [proxy, finish] = [await startProxy(host.addr), gate()];
    const k = t.mock.fn(() => finish.opened);
    startWorker(t, new TierQ({ addrs: proxy.addr }), q, { concurrency: 20 }, { k });
    await until("one call extends all leases", () =>
      proxy.bodies("Extend").some((body) => body.receipts.length === 20),
    );
    await q.reach("inFlight", 20);
    finish.open();
    await q.reach("acked", 200);
    assert.equal(k.mock.callCount(), 200);
    assert.ok(proxy.bodies("Receive").every((body) => body.leaseMs === undefined));
    assert.ok(proxy.bodies("Ack").some((body) => body.receipts.length > 1));
  });

  test("runs the jobs of a key in order, also in a group with key batches", async (t) => {
    const q = await createQueue(tq, { ...ORDERED, config: { keyBatches: true } });
    await q.add("k", 10, { key: "a" });
    const order = [];
    startWorker(
      t,
      tq,
      q,
      { concurrency: 8 },
      { k: async ({ payload }) => order.push(await setTimeout(30 - 3 * payload, payload)) },
    );
    await q.reach("acked", 10);
    assert.deepEqual(order, range(10));
  });

  test("uses no attempt at a stop with long jobs and many finished jobs", async (t) => {
    const q = await createQueue(tq);
    for (const kind of ["long", "deaf", "eager"]) await q.add(kind);
    await q.add("quick", 40);
    let finished = 0;
    const quick = () => void (++finished === 40 && worker.stop());
    const handlers = { long: untilAborted, deaf: never, eager: () => untilAborted(worker), quick };
    const worker = startWorker(t, tq, q, { concurrency: 16, drainMs: 100 }, handlers);
    await worker.ended;
    await q.reach("ready", 3);
    assert.deepEqual([await q.count("acked"), await q.count("dead")], [40, 0]);
  });

  test("at a stop releases the last poll's jobs, extends during the drain, and leaves", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: 6000 } });
    await q.add("long");
    const finish = gate();
    const proxy = await startProxy(host.addr, async ({ method, pass }) => {
      const answer = await pass();
      if (answer?.body.messages?.[0].address === "2") worker.stop();
      if (method === "Extend" && worker.signal.aborted) finish.open();
      return answer;
    });
    const handlers = { long: () => q.add("next").then(() => finish.opened), next: assert.fail };
    const worker = startWorker(t, new TierQ({ addrs: proxy.addr }), q, { concurrency: 2, consumer: "me" }, handlers);
    await worker.ended;
    assert.deepEqual([await q.count("acked"), await q.count("ready")], [1, 1]);
    assert.equal(proxy.bodies("Release").at(-1).leaving, "me");
  });

  test("cancels a job whose lease is lost", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 5 } });
    await q.add("k");
    const cancelled = gate();
    const claim = () => tq.call("GroupService", "ClaimIdle", { queue: q.name, group: "g", consumer: "other" });
    const k = async (job) => {
      await until("the job is claimed", async () => (await claim()).messages);
      await untilAborted(job).catch(cancelled.open);
    };
    startWorker(t, tq, q, { leaseMs: 6000 }, { k });
    assert.equal((await cancelled.opened).code, "LEASE_LOST");
  });

  test("goes on with a job whose lease is too old to be extended", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: 600_000 } });
    await q.add("k");
    const proxy = await startProxy(host.addr, async ({ method, pass }) => {
      const tooOld = { code: 12, name: "INVALID_ARGUMENT", class: "permanent", effect: "EFFECT_NONE" };
      if (method === "Extend") return { status: 200, body: { results: [tooOld] } };
      const answer = await pass();
      for (const message of answer?.body.messages ?? []) message.leaseMs = "1000";
      return answer;
    });
    const k = async (job) => {
      await until("the second extend", () => job.signal.aborted || proxy.bodies("Extend").length >= 2);
      job.signal.throwIfAborted();
    };
    startWorker(t, new TierQ({ addrs: proxy.addr }), q, {}, { k });
    await q.reach("acked", 1);
  });

  test("goes on with a running job that is delivered again, and acks the new receipt", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: 600_000 } });
    await q.add("k");
    const receipts = [];
    const finish = gate();
    const proxy = await startProxy(host.addr, async ({ method, pass }) => {
      if (method === "Receive" && receipts.length === 1)
        await tq.call("GroupService", "Release", { queue: q.name, group: "g", receipts });
      if (receipts.length === 2) finish.open();
      const answer = await pass();
      receipts.push(...(answer?.body.messages ?? []).map((message) => message.receipt));
      return answer;
    });
    const k = t.mock.fn(() => finish.opened);
    startWorker(t, new TierQ({ addrs: proxy.addr }), q, { concurrency: 2 }, { k });
    await q.reach("acked", 1);
    assert.equal(k.mock.callCount(), 1);
    assert.deepEqual(proxy.bodies("Ack")[0].receipts, [receipts[1]]);
  });

  test("repeats acks, and slows down while they fail", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: 600_000 } });
    await q.add("k", 60);
    let broken = true;
    const proxy = await startProxy(host.addr, ({ method, pass }) => (broken && method === "Ack" ? null : pass()));
    const k = t.mock.fn();
    await startWorker(t, new TierQ({ addrs: proxy.addr }), q, { concurrency: 2 }, { k }).logs(/cannot settle/);
    assert.ok(k.mock.callCount() <= 12, `${k.mock.callCount()} jobs have run`);
    broken = false;
    await q.reach("acked", 60);
    assert.equal(k.mock.callCount(), 60);
  });

  test("does not run a job beside its stuck attempt, and fails at maxStuck", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 2, backoffBaseMs: 1 } });
    await q.add("k", 1, { key: "a" });
    const k = t.mock.fn(never);
    const worker = startWorker(t, tq, q, { timeoutMs: 10, maxStuck: 2 }, { k });
    await worker.logs(/given back.*an earlier run of the job/);
    assert.deepEqual([k.mock.callCount(), await q.count("dead")], [1, 0]);
    await q.add("k", 1, { key: "a" });
    await assert.rejects(worker.ended, { code: "HANDLERS_STUCK", message: /2 are stuck/ });
  });

  test("lets a key wait for its stuck handler, without using an attempt", async (t) => {
    const q = await createQueue(tq, ORDERED);
    await q.add("k", 2, { key: "a" });
    const k = t.mock.fn(never);
    await assert.rejects(startWorker(t, tq, q, { timeoutMs: 10, drainMs: 100 }, { k }).ended, /blocks its key/);
    await q.reach("ready", 1);
    assert.deepEqual([k.mock.callCount(), await q.count("dead")], [1, 1]);
  });

  test("counts stuck handlers against the limit of their key", async (t) => {
    for (const maxInFlightPerKey of [1, 2]) {
      const q = await createQueue(tq, { config: { limits: { maxInFlightPerKey } } });
      await q.add("k", 3, { key: "a" });
      const k = t.mock.fn(never);
      await assert.rejects(startWorker(t, tq, q, { timeoutMs: 10, drainMs: 100 }, { k }).ended, /blocks its key/);
      assert.equal(k.mock.callCount(), maxInFlightPerKey);
    }
  });

  test("waits for a paused group, but fails for an unknown queue or group", async (t) => {
    const q = await createQueue(tq, { partitions: 2, config: { paused: true } });
    await q.add("k");
    await assert.rejects(startWorker(t, tq, { name: "absent" }, {}, { k() {} }).ended, { code: "UNKNOWN_QUEUE" });
    await assert.rejects(startWorker(t, tq, q, { group: "absent" }, { k() {} }).ended, { code: "UNKNOWN_GROUP" });
    await startWorker(t, tq, q, {}, { k() {} }).logs(/GROUP_PAUSED/);
    await tq.call("AdminService", "ResumeGroup", { queue: q.name, name: "g" });
    await q.reach("acked", 1);
  });
});

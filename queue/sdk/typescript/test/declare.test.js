// Declarations in code, and cancelling a job.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { TierQ } from "tierq";
import { startProxy, startSingle } from "./hosts.js";
import { createQueue, gate, range, startWorker, until, untilAborted } from "./support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

const lazy = true;
const pick = (object, like) => Object.fromEntries(Object.keys(like).map((name) => [name, object[name]]));
const assertHas = (object, wanted) => assert.deepEqual(pick(object, wanted), wanted);

describe("a declaration", { concurrency: 4 }, () => {
  test("gives its options to the queue and the group, and changes only what it names", async () => {
    await tq.ensureQueue("letters");
    await tq.ensureQueue("all", {
      ...{ partitions: 2, keyOrder: true, dropOldest: true, maxMessages: 5000, ttlMs: 7_200_000 },
      ...{ dedupWindowMs: 60_000, log: true, retainAgeMs: 3_600_000 },
    });
    await tq.ensureQueue("all", { maxBodyBytes: 2048 });
    const queue = (await tq.call("QueueService", "ListQueues")).queues.find(({ name }) => name === "all");
    assertHas(queue.options, {
      ...{ ordering: "ORDERING_KEY", overflow: "OVERFLOW_DROP_OLDEST", maxMessages: "5000", ttlMs: "7200000" },
      ...{ dedupMs: "60000", mode: "QUEUE_MODE_LOG", retainMs: "3600000", maxBodyBytes: 2048 },
    });
    await tq.ensureGroup("all", "g", {
      ...{ leaseMs: 5000, backoffMs: 100, backoffFactor: 1.5, jitter: 0.2, deadLetterQueue: "letters" },
      ...{ rate: { count: 10, periodMs: 1000, burst: 2 }, filter: ["kind=a"], startLatest: true },
    });
    await tq.ensureGroup("all", "g", { maxAttempts: 7, delaysMs: [10, 20], filter: ["kind=b"], replaceFilter: true });
    const [{ config }] = (await tq.call("GroupService", "ListGroups", { queue: "all" })).groups;
    assertHas(config, {
      ...{ leaseMs: "5000", backoffBaseMs: "100", backoffFactorPermille: 1500, jitterPermille: 200, maxAttempts: 7 },
      ...{
        delaysMs: ["10", "20"],
        deadLetterQueue: "letters",
        limits: { rate: { count: 10, periodMs: "1000", burst: 2 } },
      },
    });
    assert.equal(config.filter.clauses.length, 1);
    const mismatch = { code: "QUEUE_EXISTS_MISMATCH", message: /ensureQueue\(letters\)/ };
    await assert.rejects(tq.ensureQueue("letters", { keyOrder: true }), mismatch);
  });

  test("that is lazy waits for a worker, which waits for the hosts and can be stopped meanwhile", async (t) => {
    let down = true;
    const proxy = await startProxy(host.addr, ({ pass }) => (down ? { status: 503 } : pass()));
    const client = new TierQ({ addrs: proxy.addr });
    await client.ensureQueue("ticks", { lazy });
    await client.ensureGroup("ticks", "g", { lazy });
    await client.ensureSchedule("ticks", "often", { everyMs: 1000, missed: "none", kind: "k", payload: [1], lazy });
    assert.deepEqual(proxy.bodies("EnsureQueue"), []);
    const ran = gate();
    const [first, second, third] = range(3).map(() => startWorker(t, client, { name: "ticks" }, {}, { k: ran.open }));
    await first.logs(/cannot apply the declarations/);
    await Promise.all([second.stop(), first.stop()]);
    down = false;
    assert.deepEqual((await ran.opened).payload, [1]);
    await third.stop();
  });

  test("that is lazy is applied once for the enqueues that miss its queue, and again after a deletion", async () => {
    const allRefused = gate();
    let refused = 0;
    const proxy = await startProxy(host.addr, async ({ method, pass }) => {
      if (method === "EnsureQueue") await allRefused.opened;
      const answer = await pass();
      if (method === "Publish" && answer.status !== 200 && ++refused === 20) allRefused.open();
      return answer;
    });
    const client = new TierQ({ addrs: proxy.addr });
    await client.ensureQueue("late", { lazy });
    await client.ensureGroup("late", "g", { lazy });
    await Promise.all(range(20).map((i) => client.enqueue("late", "k", i)));
    assert.ok(proxy.bodies("EnsureGroup").length <= 3);
    await assert.rejects(client.enqueue("undeclared", "k", 1), { code: "UNKNOWN_QUEUE" });
    await tq.call("QueueService", "DeleteQueue", { name: "late" });
    const jobs = await client.enqueueMany("late", Array(2).fill({ kind: "k", payload: 1, key: "a" }));
    assert.equal((await tq.getJob(jobs[1].id)).groups.g.state, "ready");
  });

  test("that the hosts refuse fails the worker, and a warning is logged", async (t) => {
    const proxy = await startProxy(host.addr, ({ method, pass }) =>
      method === "EnsureQueue" ? { body: { warnings: ["mind this"] } } : pass(),
    );
    const client = new TierQ({ addrs: proxy.addr });
    await client.ensureQueue("absent", { lazy });
    await client.ensureGroup("absent", "g", { lazy });
    const worker = startWorker(t, client, { name: "absent" }, {}, { k() {} });
    await assert.rejects(worker.ended, { code: "UNKNOWN_QUEUE", message: /ensureGroup\(absent, g\)/ });
    assert.match(worker.log.join(), /mind this.*the worker stops/);
  });
});

test("cancelJob ends a waiting job, and a running one only if it may interrupt", async (t) => {
  const q = await createQueue(tq, { config: { leaseMs: 3000 } });
  const [delayed] = await q.add("k", 1, { delayMs: 600_000 });
  assert.deepEqual([await tq.cancelJob(delayed.id), await tq.cancelJob(delayed.id)], ["cancelled", "finished"]);
  await q.add("k");
  const started = gate();
  startWorker(t, tq, q, {}, { k: (job) => untilAborted(job, started.open(job)) });
  const { idempotencyKey, signal } = await started.opened;
  assert.equal(await tq.cancelJob(idempotencyKey), "running");
  assert.equal(await tq.cancelJob(idempotencyKey, { interrupt: true }), "cancelled");
  await until("the handler is cancelled", () => signal.aborted);
  await q.reach("unfinished", 0);
  await assert.rejects(tq.cancelJob(`${q.name}/0/99`), { code: "UNKNOWN_MESSAGE" });
});

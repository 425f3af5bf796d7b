import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { after, test } from "node:test";
import { BatchError, TierQ } from "tierq";
import { freeAddr, startProxy, startSingle } from "./hosts.js";
import { createQueue, never, range } from "./support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

const loseAnswer = ({ pass }) => pass().then(() => null);
const refuse = (status, debug) => ({ status, body: { details: [{ type: "tierq.v1.ErrorDetail", debug }] } });

test("a large batch of 20 KB jobs is split, and keeps its order", async () => {
  const q = await createQueue(tq);
  const results = await tq.enqueueMany(
    q.name,
    range(300).map(() => ({ kind: "k", payload: "é".repeat(10_000) })),
  );
  assert.deepEqual(
    results.map((result) => result.id),
    range(300).map((i) => `${q.name}/0/${i + 1}`),
  );
  assert.equal((await q.add("k", 10_001)).length, 10_001);
  assert.deepEqual(await tq.publish(q.name, []), []);
});

test("bytes, dedup ids, delays and TTLs reach the host", async () => {
  const q = await createQueue(tq);
  const message = { body: new Uint8Array([9, 0, 255, 9]).subarray(1, 3), dedupId: "a" };
  const first = await tq.publish(q.name, message);
  assert.deepEqual(await tq.publish(q.name, message), { ...first, duplicate: true });
  await q.add("k", 1, { delayMs: 3_600_000 });
  await q.add("k", 1, { due: new Date(Date.now() + 3_600_000) });
  await q.add("k", 1, { ttlMs: 0.5 });
  await q.reach("expired", 1);
  const { messages } = await tq.call("GroupService", "Receive", { queue: q.name, group: "g", maxMessages: 9 });
  assert.deepEqual(
    messages.map((one) => one.body),
    ["AP8="],
  );
});

test("a message that is too large for its queue fails alone", async () => {
  const q = await createQueue(tq, { partitions: 2, options: { maxBodyBytes: 1024 } });
  const error = await tq.publish(q.name, [{ body: "a" }, { body: "b".repeat(2000) }, { body: "c" }]).catch((e) => e);
  assert.ok(error instanceof BatchError);
  assert.deepEqual(
    error.results.map((result) => result.code),
    [undefined, "TOO_LARGE", undefined],
  );
  assert.equal(error.results[1].effect, "none");
  await q.reach("unfinished", 2);
  await assert.rejects(tq.enqueue("absent", "k", 1), { code: "UNKNOWN_QUEUE", class: "permanent", effect: "none" });
});

test("a batch keeps key order in a nearly full queue", async () => {
  const q = await createQueue(tq, { options: { ordering: "ORDERING_KEY", maxBytes: 1 << 20 } });
  await tq.publish(q.name, { body: "x".repeat(900_000), key: "other" });
  const purge = () => tq.call("AdminService", "PurgeQueue", { queue: q.name, all: true });
  const proxy = await startProxy(host.addr, ({ pass }) =>
    pass().finally(() => proxy.bodies("Publish").length === 1 && purge()),
  );
  const messages = ["x".repeat(300_000), "small"].map((body) => ({ body, key: "a" }));
  const results = await new TierQ({ addrs: proxy.addr }).publish(q.name, messages);
  assert.deepEqual(
    results.map((result) => result.address),
    ["2", "3"],
  );
  assert.ok(proxy.bodies("Publish").length > 1);
});

test("a batch with key order can span partitions, be repeated, and have an invalid message", async () => {
  const q = await createQueue(tq, { partitions: 4, options: { ordering: "ORDERING_KEY" } });
  const messages = range(60).map((i) => ({ body: "", key: `é${i % 20}`, dedupId: `${i}` }));
  const { results } = await tq.publish(q.name, messages.with(7, { ...messages[7], priority: 1 })).catch((e) => e);
  assert.equal(results[7].code, "INVALID_ARGUMENT");
  const again = await tq.publish(q.name, messages);
  assert.deepEqual(
    again.map((result) => result.duplicate),
    range(60).map((i) => i !== 7),
  );
  assert.equal(new Set(again.map((result) => result.partition)).size, 4);
});

test("an answer that is lost, or is not a host's, leads to another host and to one copy", async () => {
  const q = await createQueue(tq, { partitions: 4 });
  for (const answer of [null, { status: 502, body: "no" }, { body: {} }, { status: 504 }]) {
    const proxy = await startProxy(host.addr, ({ pass }) => pass().then(() => answer));
    assert.equal((await new TierQ({ addrs: [proxy.addr, host.addr] }).enqueue(q.name, "k", 1)).duplicate, false);
  }
  assert.equal(await q.count("unfinished"), 4);
});

test("only the refused items are repeated, also for an older host that sends no class", async () => {
  const answers = [
    refuse(503, { name: "NO_LEADER", effect: "EFFECT_NONE" }),
    { body: { results: [{ address: "18446744073709551615" }, { code: 1, class: "retry" }, { code: 1 }] } },
    { body: { results: [{ address: "2" }, { address: "3" }] } },
  ];
  const proxy = await startProxy("", () => answers.shift());
  const results = await new TierQ({ addrs: proxy.addr }).publish(
    "q",
    range(3).map((i) => ({ body: `${i}` })),
  );
  assert.deepEqual(
    results.map((result) => result.address),
    ["18446744073709551615", "2", "3"],
  );
  const [first, , third] = proxy.bodies("Publish");
  assert.deepEqual(third.messages, first.messages.slice(1));
});

test("an unknown outcome stays unknown after a refusal, and its dedup id makes a repeat safe", async () => {
  const q = await createQueue(tq);
  const steps = [loseAnswer, () => refuse(403, { name: "NOT_PERMITTED", effect: "EFFECT_NONE" })];
  const proxy = await startProxy(host.addr, (call) => steps.shift()(call));
  const { code, effect, dedupId } = await new TierQ({ addrs: proxy.addr }).enqueue(q.name, "k", 1).catch((e) => e);
  assert.deepEqual([code, effect], ["NOT_PERMITTED", "maybe"]);
  assert.equal((await tq.enqueue(q.name, "k", 1, { dedupId })).duplicate, true);
});

test("a publish ends at its time limit or its signal", async () => {
  const down = new TierQ({ addrs: await freeAddr() });
  await assert.rejects(down.enqueue("q", "k", 1, { timeoutMs: 500 }), { code: "UNAVAILABLE", effect: "none" });
  const controller = new AbortController();
  const silent = await startProxy("", () => never(controller.abort()));
  const enqueue = () => new TierQ({ addrs: silent.addr }).enqueue("q", "k", 1, { signal: controller.signal });
  await assert.rejects(enqueue(), { code: "CANCELLED", effect: "maybe" });
  await assert.rejects(enqueue(), { code: "CANCELLED", effect: "none" });
});

test("concurrent publishes share a bounded number of connections, and leave no listener", async () => {
  const proxy = await startProxy("", () => ({ body: { results: [{ address: "1" }] } }));
  let connections = 0;
  proxy.server.on("connection", () => connections++);
  const client = new TierQ({ addrs: proxy.addr });
  const { signal } = new AbortController();
  await Promise.all(range(400).map((i) => client.enqueue("q", "k", i, { signal })));
  assert.ok(connections <= 200, `${connections} connections`);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  proxy.server.closeIdleConnections();
  assert.ok(await client.call("QueueService", "Publish"));
  assert.ok(await client.enqueue("q", "k", 1));
});

test("call passes a host that is down, but repeats an unknown outcome only if it may", async () => {
  const proxy = await startProxy(host.addr, loseAnswer);
  const addrs = [await freeAddr(), proxy.addr, host.addr];
  await assert.rejects(new TierQ({ addrs }).call("QueueService", "ListQueues"), { effect: "maybe" });
  assert.ok(await new TierQ({ addrs }).call("QueueService", "ListQueues", {}, { idempotent: true }));
  assert.equal(proxy.bodies("ListQueues").length, 2);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { TierQ } from "tierq";
import { startProxy } from "./hosts.js";
import { gate, never, range } from "./support.js";

const refuse = (status, fields) => {
  const debug = { effect: "EFFECT_NONE", ...fields };
  return { status, body: { details: [{ type: "tierq.v1.ErrorDetail", debug }] } };
};
const backpressure = (retryAfterMs) => refuse(429, { name: "BACKPRESSURE", retryAfterMs });
const stored = { body: { results: [{ address: "1" }] } };

test("refused publishes are repeated one at a time, with a growing pause", async () => {
  const publishes = 8;
  const allSent = gate();
  const times = [];
  const proxy = await startProxy("", async () => {
    if (times.push(performance.now()) === publishes) allSent.open();
    await allSent.opened;
    return times.length <= publishes + 4 ? backpressure(100) : stored;
  });
  const client = new TierQ({ addrs: proxy.addr });
  await Promise.all(range(publishes).map((i) => client.enqueue("q", "k", i)));
  assert.equal(times.length, 2 * publishes + 4);
  for (const [i, leastMs] of [100, 100, 100, 200, 400].entries()) {
    const pauseMs = times[publishes + i] - times[publishes + i - 1];
    assert.ok(pauseMs >= leastMs - 5, `pause ${i} took ${pauseMs} ms`);
  }
});

test("a refused queue holds up neither another queue nor an ack", async () => {
  const proxy = await startProxy("", ({ body }) => (body.messages && body.queue === "a" ? backpressure(5000) : stored));
  const client = new TierQ({ addrs: proxy.addr });
  for (const i of range(2)) {
    await assert.rejects(client.enqueue("a", "k", i, { timeoutMs: 4000 }), { code: "BACKPRESSURE", effect: "none" });
  }
  const stop = new AbortController();
  const waiting = range(100).map((i) => client.enqueue("a", "k", i, { signal: stop.signal }).catch((e) => e.code));
  await client.enqueue("b", "k", 1);
  await client.call("GroupService", "Ack", { queue: "a" });
  stop.abort();
  assert.deepEqual(new Set(await Promise.all(waiting)), new Set(["CANCELLED"]));
  assert.deepEqual(
    proxy.bodies("Publish").map((body) => body.queue),
    ["a", "b"],
  );
});

test("a full queue is not tried without time for a slow commit", async () => {
  const proxy = await startProxy("", () => refuse(429, { name: "QUEUE_FULL", retryAfterMs: 3000 }));
  const client = new TierQ({ addrs: proxy.addr });
  await assert.rejects(client.enqueue("q", "k", 1, { timeoutMs: 4000 }), { code: "QUEUE_FULL", effect: "none" });
  assert.equal(proxy.bodies("Publish").length, 1);
});

test("a timeout names the last refusal", async () => {
  const refused = new Set();
  const proxy = await startProxy("", ({ method }) => {
    if (refused.has(method)) return never();
    refused.add(method);
    return refuse(503, { name: "UNAVAILABLE", text: "no open files" });
  });
  const client = new TierQ({ addrs: proxy.addr });
  const error = { code: "UNAVAILABLE", effect: "maybe", text: /; the last answer was: UNAVAILABLE: no open files$/ };
  await Promise.all([
    assert.rejects(client.enqueue("q", "k", 1, { timeoutMs: 1500 }), error),
    assert.rejects(client.call("QueueService", "ListQueues", {}, { timeoutMs: 1500 }), error),
  ]);
});

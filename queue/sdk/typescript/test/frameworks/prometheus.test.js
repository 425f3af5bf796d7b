import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, describe, test } from "node:test";
import { Registry, register } from "prom-client";
import { Hold, Reject, TierQ } from "tierq";
import { measureJobs } from "tierq/prometheus";
import { startProxy, startSingle } from "../hosts.js";
import { createQueue, never, startWorker, until, untilAborted } from "../support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

/** Returns the samples of a queue by their names and further labels, such as `running{kind="k"}`. */
async function samples(registry, q) {
  const lines = (await registry.metrics()).matchAll(/^tierq_worker_(\w+)\{queue="(\w+)",group="g",(.*)\} (\S+)$/gm);
  return Object.fromEntries(
    [...lines]
      .filter((line) => line[2] === q.name)
      .map(([, name, , labels, value]) => [`${name}{${labels}}`, Number(value)]),
  );
}

describe("metrics", { concurrency: 4 }, () => {
  test("count each outcome, and have no series for a kind without a handler", async (t) => {
    const [q, registry] = [await createQueue(tq), new Registry()];
    const handlers = {
      ack() {},
      nack: () => assert.fail(),
      reject: () => new Reject("no"),
      release: () => new Hold(3600),
      interrupted: untilAborted,
    };
    for (const kind of ["unknown", ...Object.keys(handlers), "stuck"]) await q.add(kind);
    const options = {
      concurrency: 8,
      drainMs: 0,
      timeoutMsByKind: { stuck: 10 },
      middleware: [measureJobs({ registry })],
    };
    const worker = startWorker(t, tq, q, options, { ...handlers, stuck: never });
    await q.reach("dead", 3);
    assert.equal((await samples(registry, q))['running{kind="interrupted"}'], 1);
    await worker.stop();
    const all = await samples(registry, q);
    for (const kind of [...Object.keys(handlers), "stuck"]) {
      for (const outcome of Object.keys(handlers)) {
        const expected = outcome === (kind === "stuck" ? "nack" : kind) ? 1 : 0;
        assert.equal(all[`handled_total{kind="${kind}",outcome="${outcome}"}`], expected, `${kind} ${outcome}`);
      }
      assert.deepEqual([all[`running{kind="${kind}"}`], all[`duration_seconds_count{kind="${kind}"}`]], [0, 1]);
    }
    assert.ok(all['duration_seconds_sum{kind="stuck"}'] >= 0.9);
    assert.doesNotMatch(await registry.metrics(), /unknown/);
  });

  test("have the wait of a first attempt, but not of a retry or a redrive", async (t) => {
    const q = await createQueue(tq, { config: { maxAttempts: 2, backoffBaseMs: 1 } });
    await q.add("k", 1, { delayMs: 300 });
    let runs = 0;
    startWorker(t, tq, q, { middleware: [measureJobs()] }, { k: () => assert.equal(++runs, 3) });
    await q.reach("dead", 1);
    await tq.call("GroupService", "RedriveDeadLetters", { queue: q.name, group: "g" });
    await q.reach("acked", 1);
    const all = await samples(register, q);
    assert.deepEqual([all['waited_seconds_count{kind="k"}'], all['duration_seconds_count{kind="k"}']], [1, 3]);
    assert.ok(all['waited_seconds_sum{kind="k"}'] >= 0.25);
  });

  test("count a refused settle, in a registry that several workers share", async (t) => {
    const q = await createQueue(tq);
    const refusal = { code: 1, name: "UNKNOWN_DELIVERY", class: "permanent", effect: "EFFECT_NONE" };
    const proxy = await startProxy(host.addr, ({ method, pass }) =>
      method === "Ack" ? { body: { results: [refusal] } } : pass(),
    );
    await q.add("k");
    startWorker(t, new TierQ({ addrs: proxy.addr }), q, { middleware: [measureJobs()] }, { k() {} });
    const refused = async () => (await samples(register, q))['refused_settles_total{code="UNKNOWN_DELIVERY"}'];
    assert.equal(await until("the refusal is counted", refused), 1);
  });

  test("have the names, labels and buckets of the Go package", () => {
    const source = readFileSync(new URL("../../../../client/metrics/metrics.go", import.meta.url), "utf8");
    const inGo = source.matchAll(/Name: +"(\w+)".*?(?:float64\{(.*?)\},\s+)?\}, \[\]string\{(.*?)\}/gs);
    const registry = new Registry();
    measureJobs({ registry });
    assert.deepEqual(
      registry.getMetricsAsArray().map(({ name, buckets, labelNames }) => [name, buckets, labelNames]),
      [...inGo].map(([, name, buckets, labels]) => [name, buckets?.split(",").map(Number), JSON.parse(`[${labels}]`)]),
    );
  });

  test("refuse bad options by name", () => {
    assert.throws(() => measureJobs({ registers: [] }), /measureJobs: options.*registers/);
    assert.throws(() => measureJobs({ registry: {} }), /options.registry: pass a Registry/);
  });
});

// tierq/testing, and through it the rules for payloads, validators and middleware. No host is needed.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import * as esm from "tierq";
import { recordJobs, runJob } from "tierq/testing";
import { freeAddr } from "./hosts.js";
import { never, range, untilAborted } from "./support.js";

const { defineHandler, Hold, Reject, TierQ } = esm;
const addrs = await freeAddr();
const tq = new TierQ({ addrs });
const run = (k, options, payload = 1) => runJob(tq, { k }, { kind: "k", payload }, options);
const throws = (value) => () => Promise.reject(value);

function recording(options) {
  const client = new TierQ({ addrs, ...options });
  return { client, ...recordJobs(client) };
}

test("a recording has each job after the middleware, and needs no network", async () => {
  const { client, jobs, stop } = recording();
  await client.ensureQueue("q");
  await client.ensureGroup("q", "g", { lazy: true });
  const worker = client.startWorker("q", {}, { k() {} });
  assert.equal((await client.enqueue("q", "k", { at: new Date(0) }, { delayMs: 5, timeoutMs: 9 })).id, "q/0/1");
  client.use((enqueue, next) => next(Object.assign(enqueue.headers, { a: "added", b: "added" })));
  await client.publish("r", [{ body: "text", headers: { a: "own" } }]);
  await client.enqueue("q", "k", 1, { headers: Object.fromEntries(range(62).map((i) => [`h${i}`, ""])) });
  assert.deepEqual(Object.keys(jobs.pop().headers).slice(-2), ["h61", "a"]);
  assert.deepEqual(jobs, [
    { queue: "q", kind: "k", payload: { at: "1970-01-01T00:00:00.000Z" }, delayMs: 5 },
    { queue: "r", body: "text", headers: { a: "own", b: "added" } },
  ]);
  assert.deepEqual(await runJob(client, { k: (job) => assert.equal(job.queue, "q") }, jobs[0]), { outcome: "ack" });
  await assert.rejects(client.getJob("q/0/1"), /only records/);
  await worker.stop();
  assert.equal(worker.state, "stopped");
  stop();
  await assert.rejects(client.enqueue("q", "k", 1, { timeoutMs: 100 }), { code: "UNAVAILABLE" });
});

test("a payload that would lose its content is refused, with its path", async () => {
  class Secret {
    #value = 1;
    get value() {
      return this.#value;
    }
  }
  const { client, jobs } = recording();
  const rows = [
    [new Set([1]), /Set: pass \[\.\.\.set\]/],
    [runInNewContext("new Map([[1, 2]])"), /Map: pass/],
    [new Error("x"), /Error/],
    [Promise.resolve(), /await it/],
    [Number.NaN, /NaN/],
    [Object(-Infinity), /-Infinity/],
    [new Date("soon"), /Date is invalid/],
    [1n, /BigInt/],
    [new Uint8Array(1), /base64/],
    [() => {}, /function/],
    [Symbol("s"), /symbol/],
    [/a/, /RegExp/],
    [new URLSearchParams("a=1"), /plain data/],
    [[1].values(), /plain data/],
    [new Secret(), /Secret/],
    [{ toJSON: () => new Set() }, /Set/],
  ];
  for (const [value, advice] of rows) {
    const error = await client.enqueue("q", "k", { list: [0, { "a b": value }] }).catch((thrown) => thrown);
    assert.match(error.message, /^INVALID_ARGUMENT: payload\.list\[1\]\["a b"\]: /);
    assert.match(error.message, advice);
  }
  const circle = { n: [] };
  circle.n.push(circle);
  await assert.rejects(client.enqueue("q", "k", circle), /circular/);
  assert.deepEqual(jobs, []);
});

test("a payload that JSON can hold is stored as JSON.stringify writes it", async () => {
  class User {
    name = "ada";
    greet = () => this.name;
  }
  const { client, jobs } = recording();
  const error = Object.assign(new Error("x"), { toJSON: () => "x" });
  const values = [new User(), new (class {})(), new Date(), Buffer.from("a"), new URL("http://a"), error, 1e300];
  const payload = [...values, { absent: undefined }, undefined, Object.create(null), runInNewContext("({ a: [{}] })")];
  await client.enqueue("q", "k", payload);
  assert.deepEqual(jobs[0].payload, JSON.parse(JSON.stringify(payload)));
});

test("an encoder and a decoder replace JSON, and their failures are clear", async () => {
  const codec = { encoder: (set) => JSON.stringify([...set]), decoder: (body) => new Set(JSON.parse(body)) };
  const { client, jobs } = recording(codec);
  await client.enqueue("q", "k", new Set([1]));
  const k = ({ payload, body }) => assert.deepEqual([payload, body], [new Set([1]), "[1]"]);
  assert.deepEqual(await runJob(client, { k }, jobs[0]), { outcome: "ack" });
  await assert.rejects(client.enqueue("q", "k", 1), /payload: the encoder has failed/);
  await assert.rejects(recording({ encoder: () => 1 }).client.enqueue("q", "k", 1), /no string/);
  const { outcome, reason } = await runJob(new TierQ({ decoder: codec.decoder }), { k }, { kind: "k", payload: 1 });
  assert.match(`${outcome} ${reason}`, /^reject the payload does not decode: TypeError/);
});

test("an integer that the default decoder rounds is logged", async (t) => {
  const client = new TierQ({ encoder: (text) => text });
  const rows = { '{"id":9007199254740993}': 1, '["a 9007199254740993",9007199254740991,0.12345678901234567]': 0 };
  for (const [payload, warnings] of Object.entries(rows)) {
    const logger = { warn: t.mock.fn(), error: assert.fail };
    assert.equal((await runJob(client, { k() {} }, { kind: "k", payload }, { logger })).outcome, "ack");
    assert.equal(logger.warn.mock.callCount(), warnings);
  }
});

test("a validator makes the payload inside the middleware, or rejects the job", async () => {
  const issues = [{ message: "not a date", path: ["items", { key: 0 }] }];
  const validate = async (value) => (value === 0 ? { value: new Date(value) } : { issues });
  const schema = Object.assign(() => assert.fail(), { "~standard": { validate } });
  const seen = [];
  const middleware = [(job, next) => next().catch((error) => Promise.reject(seen.push(job.payload) && error))];
  const k = defineHandler({ validator: schema }, (job) => seen.push(job.payload));
  assert.equal((await run(k, { middleware }, 0)).outcome, "ack");
  assert.equal((await run(k, { middleware }, 1)).reason, "the payload is invalid: payload.items[0]: not a date");
  assert.deepEqual(seen, [new Date(0), undefined]);
  const failing = await run(defineHandler({ validator: throws(new RangeError("too old")) }, () => {}));
  assert.deepEqual([failing.outcome, failing.reason], ["reject", "the payload is invalid: RangeError: too old"]);
  assert.equal((await run(defineHandler({ validator: throws(new Hold(1)) }, () => {}))).outcome, "release");
});

test("middleware runs in order, can change the outcome, and cannot lose a failure by not waiting", async () => {
  const order = [];
  const layer = (name) => async (_, next) => order.push(`${name} in`) && order.push(await next().then(() => name));
  await run(() => order.push("handler"), { middleware: [layer("a"), layer("b")] });
  assert.deepEqual(order, ["a in", "b in", "handler", "b", "a"]);
  const rows = [
    ["ack", (_, next) => next().catch(() => {})],
    ["ack", () => {}],
    ["reject", (_, next) => next().catch(throws(new Reject("no")))],
    ["release", () => new Hold(1)],
    ["nack", (_, next) => void next()],
    ["nack", async (_, next) => void next()],
  ];
  for (const [outcome, change] of rows) {
    for (const k of [assert.fail, () => new Promise((_, reject) => setImmediate(reject, new Error("later")))]) {
      assert.equal((await run(k, { middleware: [change] })).outcome, outcome, `${change}`);
    }
  }
});

test("a kind has its own time limit and backoff, within the group's attempts", async (t) => {
  const slow = defineHandler({ timeoutMs: 5, backoffMs: (attempt) => attempt * 10.01, attempts: 9 }, untilAborted);
  const { error, ...result } = await run(slow, { attempt: 2 });
  assert.deepEqual(result, { outcome: "nack", reason: "the time limit of 5 ms has passed", delayMs: 21 });
  assert.equal(error.code, "JOB_TIMEOUT");
  assert.equal((await run(defineHandler({ timeoutMs: 1, attempts: 1 }, never))).outcome, "reject");
  const facts = defineHandler({ attempts: 9 }, (job) =>
    assert.deepEqual([job.maxAttempts, job.lastAttempt], [3, true]),
  );
  assert.deepEqual(await run(facts, { attempt: 3, maxAttempts: 3 }), { outcome: "ack" });
  for (const backoffMs of [assert.fail, () => "soon"]) {
    const logger = { warn: t.mock.fn(), error: t.mock.fn() };
    assert.equal((await run(defineHandler({ backoffMs }, throws("no")), { logger })).delayMs, undefined);
    assert.match(logger.warn.mock.calls[0].arguments[0], /backoff has failed/);
    assert.equal(logger.error.mock.callCount(), 1); // Without a known limit, each failure is an error.
  }
});

test("the two builds accept each other's errors, clients and handlers", async () => {
  const cjs = createRequire(import.meta.url)("tierq");
  assert.notEqual(cjs.Reject, esm.Reject);
  for (const type of [Reject, Hold, esm.Retry, esm.Release])
    assert.ok(new cjs[type.name](1) instanceof type, type.name);
  const error = await new cjs.TierQ({ addrs }).publish("q", [{ body: "" }], { timeoutMs: 1 }).catch((thrown) => thrown);
  assert.ok(error instanceof esm.BatchError && error instanceof esm.TierQError);
  class Mine extends Reject {}
  assert.deepEqual(
    [new Reject("") instanceof Mine, new Mine("") instanceof Mine, new Hold(1) instanceof Reject, null instanceof Hold],
    [false, true, false, false],
  );
  const outcomes = [];
  const middleware = [(job, next) => next().catch((thrown) => outcomes.push(cjs.outcomeOf(job, thrown)))];
  const k = cjs.defineHandler({ attempts: 1 }, throws(new Error("no")));
  await runJob(new cjs.TierQ(), { k }, { kind: "k", payload: 1 }, { middleware });
  assert.deepEqual(outcomes, ["reject"]);
});

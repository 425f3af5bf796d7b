// Tests that need a process of their own: a blocked event loop, signals, exits, and ways to load the package.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { TierQ } from "tierq";
import { start, startProxy, startSingle, tempDir, tempFile } from "./hosts.js";
import { createQueue, startWorker, until } from "./support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

const LEASE_MS = 5000;
const packageDir = fileURLToPath(new URL("..", import.meta.url));
const PRELUDE = `
  import { writeSync } from "node:fs";
  import { TierQ } from "tierq";
  const tq = new TierQ(), queue = process.env.QUEUE;
  const say = (text) => writeSync(1, text + "\\n");
  const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);`;
const ONE_JOB = `tq.work(queue, { group: "g" }, { k: () => process.kill(process.pid, "SIGTERM") });`;

function node(t, q, args, { env, cwd = packageDir, detached } = {}) {
  const child = start(process.execPath, args, { cwd, detached, env: { TIERQ_ADDR: host.addr, QUEUE: q.name, ...env } });
  t.after(() => child.kill());
  child.says = (text) => until(`the process prints ${text}`, () => child.stdout.includes(text));
  return child;
}

const script = (t, q, code, options) => node(t, q, ["--input-type=module", "-e", PRELUDE + code], options);

describe("a process", { concurrency: 4 }, () => {
  test("runs each job once although a handler blocks for 1.5 leases", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: LEASE_MS } });
    for (const kind of ["finished", "running", "blocking", "waiting"]) await q.add(kind);
    const child = script(
      t,
      q,
      `
      const note = async (job) => say(job.kind);
      await tq.work(queue, { group: "g", concurrency: 8 }, {
        finished: note, waiting: note, arriving: note,
        running: (job) => new Promise((resolve) => setTimeout(resolve, 500, note(job))),
        blocking(job) { note(job); block(${1.5 * LEASE_MS}); },
      });`,
    );
    await child.says("blocking");
    await q.add("arriving");
    await q.reach("unfinished", 0);
    assert.equal(await child.kill("SIGTERM"), 0);
    assert.deepEqual(child.stdout.trim().split("\n").sort(), [
      "arriving",
      "blocking",
      "finished",
      "running",
      "waiting",
    ]);
    assert.deepEqual([await q.count("acked"), await q.count("dead")], [5, 0]);
  });

  test("that blocks for ever lets only the blocking job's lease run out", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: LEASE_MS } });
    const [, blocking] = await tq.enqueueMany(
      q.name,
      ["quick", "blocking", "quick"].map((kind) => ({ kind, payload: 0 })),
    );
    const handlers = `{ quick() {}, blocking() { say("blocking"); block(); } }`;
    await script(t, q, `tq.work(queue, { group: "g", concurrency: 3, timeoutMs: 100 }, ${handlers})`).says("blocking");
    const quick = t.mock.fn();
    startWorker(t, tq, q, {}, { quick });
    // The lease counts as lost if the group has another lease at that moment.
    const first = await until("a lease runs out", async () => (await q.history(blocking))[0]);
    assert.match(first, /^(expired|lost):/);
    await q.reach("acked", 2);
    assert.deepEqual(
      quick.mock.calls.map(({ arguments: [job] }) => [job.attempt, job.lastFailure]),
      [[1, ""]],
    );
  });

  test("has nothing that keeps it alive after a publish, and ignores proxy variables", async (t) => {
    const q = await createQueue(tq);
    const proxy = await startProxy("", () => null);
    const env = { NODE_USE_ENV_PROXY: "1", HTTP_PROXY: `http://${proxy.addr}` };
    const report = `setImmediate(() => say(process.getActiveResourcesInfo()))`;
    const child = script(t, q, `await tq.enqueue(queue, "k", 1); ${report}`, { env });
    assert.equal(await child.ended, 0, child.stderr);
    assert.doesNotMatch(child.stdout, /TCP|Timeout/);
    assert.equal(await q.count("unfinished"), 1);
  });

  test("sees a signal between handlers that never yield", async (t) => {
    const q = await createQueue(tq);
    await q.add("k", 8);
    const k = `() => { if (runs++ === 0) process.kill(process.pid, "SIGTERM"); block(200); }`;
    const child = script(t, q, `let runs = 0; tq.work(queue, { group: "g", concurrency: 8 }, { k: ${k} })`);
    assert.equal(await child.ended, 0, child.stderr);
    assert.ok((await q.count("acked")) < 8);
    await q.reach("ready", 8 - (await q.count("acked")));
  });

  test("ignores the echo of a signal, but ends at a second signal", async (t) => {
    const q = await createQueue(tq);
    await q.add("k");
    const child = script(
      t,
      q,
      `
      process.once("SIGINT", () => setTimeout(() => {
        process.kill(process.pid, "SIGINT");
        setInterval(() => process.listenerCount("SIGTERM") === 0 && say("stopping"), 50);
      }, 5));
      tq.work(queue, { group: "g" }, { k: () => new Promise(() => say("running")) });`,
    );
    await child.says("running");
    child.kill("SIGINT");
    await child.says("stopping");
    assert.equal(await child.kill("SIGTERM"), "SIGTERM");
  });

  test("outlives the echo of a signal after a quick drain", async (t) => {
    const q = await createQueue(tq);
    await q.add("k");
    const child = script(
      t,
      q,
      `
      let first;
      process.once("SIGTERM", () => { first = Date.now(); });
      await ${ONE_JOB}
      if (Date.now() - first < 900) process.kill(process.pid, "SIGTERM");
      say(true);`,
    );
    assert.equal(await child.ended, 0, child.stderr);
    assert.equal(child.stdout, "true\n");
  });

  test("uses no attempt if a signal to its process group ends the children of its handlers", async (t) => {
    const q = await createQueue(tq);
    await q.add("k", 4);
    const code = `
      import { execFile } from "node:child_process";
      const k = () => new Promise((_, reject) => execFile("sleep", ["3600"], reject).on("spawn", () => say("child")));
      await tq.work(queue, { group: "g", concurrency: 4 }, { k });`;
    const { child, ended, says } = script(t, q, code, { detached: true });
    await says("child\n".repeat(4));
    process.kill(-child.pid, "SIGTERM");
    assert.equal(await ended, 0);
    await q.reach("ready", 4);
  });

  test("finishes a job whose handler blocks past its time limit and its lease, and runs it once", async (t) => {
    const q = await createQueue(tq, { config: { leaseMs: 1000, maxAttempts: 100, backoffBaseMs: 1 } });
    await q.add("k");
    const k = `() => { say("run"); block(4000); }`;
    const child = script(t, q, `await tq.work(queue, { group: "g", concurrency: 2, timeoutMs: 10 }, { k: ${k} })`);
    await q.reach("acked", 1);
    assert.equal(await child.kill("SIGTERM"), 0);
    assert.equal(child.stdout, "run\n");
  });

  test("cancels its jobs and fails if the lease thread dies", async (t) => {
    const q = await createQueue(tq);
    await q.add("k");
    const child = script(
      t,
      q,
      `
      const thread = new Promise((resolve) => process.once("worker", resolve));
      await tq.work(queue, { group: "g" }, { async k({ signal }) {
        signal.onabort = () => say(signal.reason.code);
        await (await thread).terminate();
        await new Promise(() => {});
      } });`,
    );
    assert.equal(await child.ended, 1);
    assert.equal(child.stdout, "THREAD_FAILED\n");
    assert.match(child.stderr, /TierQError: THREAD_FAILED/);
  });

  test("keeps its preloaded modules out of the lease thread", async (t) => {
    const q = await createQueue(tq);
    await q.add("k");
    const preload = () => tempFile(`require("node:assert")(require("node:worker_threads").isMainThread)`, "pre.cjs");
    const env = { NODE_OPTIONS: `--input-type=module --require "${preload()}"` };
    const child = node(t, q, ["--import", preload(), "-e", PRELUDE + ONE_JOB], { env });
    assert.equal(await child.ended, 0, child.stderr);
    assert.equal(await q.count("acked"), 1);
  });

  for (const [format, file] of Object.entries({ esm: "app.mjs", cjs: "app.cjs" })) {
    test(`works as one minified ${format} bundle`, async (t) => {
      const [q, cwd] = [await createQueue(tq), tempDir()];
      await q.add("k");
      const stdin = { contents: PRELUDE + ONE_JOB, resolveDir: packageDir };
      await build({ stdin, format, outfile: join(cwd, file), platform: "node", bundle: true, minify: true });
      const child = node(t, q, [file], { cwd });
      assert.equal(await child.ended, 0, child.stderr);
      assert.equal(await q.count("acked"), 1);
    });
  }
});

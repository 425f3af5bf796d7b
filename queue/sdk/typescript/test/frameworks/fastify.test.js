import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import Fastify from "fastify";
import { TierQ } from "tierq";
import { checkWorkers, throwServerError, workerPlugin } from "tierq/fastify";
import { freeAddr, startSingle } from "../hosts.js";
import { createQueue, gate, until } from "../support.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

function newApp(t, options) {
  const log = [];
  const app = Fastify({
    logger: { level: "warn", stream: { write: (line) => log.push(JSON.parse(line)) } },
    ...options,
  });
  app.get("/healthz", async () => checkWorkers(app));
  t.after(() => app.close());
  return { app, log, listen: () => app.listen({ host: "127.0.0.1", port: 0 }), health: () => app.inject("/healthz") };
}

describe("the Fastify plugin", { concurrency: 4 }, () => {
  test("runs jobs only while the server listens, and logs their errors to app.log", async (t) => {
    const [q, { app, log, listen, health }] = [await createQueue(tq), newApp(t)];
    const startWorker = t.mock.fn((...args) => tq.startWorker(...args));
    const k = () => assert.fail(new Error("payment failed", { cause: new Error("card declined") }));
    app.register(workerPlugin({ startWorker }, q.name, { group: "g" }, { k }));
    assert.equal((await health()).statusCode, 200);
    assert.deepEqual(
      startWorker.mock.calls.filter(({ result }) => result.state !== "stopped"),
      [],
    );
    await listen();
    const [{ id }] = await q.add("k");
    await q.reach("dead", 1);
    assert.deepEqual(
      log.map(({ level, job, err }) => [level, job, err.type]),
      [[50, id, "Error"]],
    );
    assert.match(log[0].err.stack, /payment failed.*card declined/s);
    assert.equal((await health()).statusCode, 200);
  });

  test("drains for longer than a hook's time limit, before earlier plugins close", async (t) => {
    const [q, { app, listen }] = [await createQueue(tq), newApp(t, { pluginTimeout: 1000 })];
    const [started, order] = [gate(), []];
    app.register(async (plugin) => plugin.addHook("onClose", async () => order.push("pool")));
    async function k() {
      started.open();
      await until("the server refuses connections", () => !app.server.listening);
      await setTimeout(1200);
      order.push("job");
    }
    app.register(workerPlugin(tq, q.name, { group: "g" }, { k }));
    await listen();
    await q.add("k", 2);
    await started.opened;
    await app.close();
    assert.deepEqual(order, ["job", "pool"]);
    assert.deepEqual([await q.count("acked"), await q.count("dead")], [1, 0]);
  });

  test("fails the health check when one of its workers has ended", async (t) => {
    const [lasting, doomed, { app, log, listen, health }] = [await createQueue(tq), await createQueue(tq), newApp(t)];
    app.register(workerPlugin(tq, lasting.name, { group: "g" }, { k() {} }));
    app.register(async (inner) => inner.register(workerPlugin(tq, doomed.name, { group: "g" }, { k() {} })));
    await listen();
    await doomed.add("k");
    await doomed.reach("acked", 1);
    assert.equal((await health()).statusCode, 200);
    await tq.call("GroupService", "DeleteGroup", { queue: doomed.name, name: "g" });
    await until("the check fails", async () => (await health()).statusCode === 503);
    assert.equal((await health()).json().message, `the worker of the queue ${doomed.name} has ended: UNKNOWN_GROUP`);
    assert.ok(log.some(({ level, msg, queue }) => level === 50 && /worker stops/.test(msg) && queue === doomed.name));
  });

  test("starts and closes while the fleet is down, and declares its queue when the fleet is back", async (t) => {
    const own = await startSingle();
    t.after(() => own.kill());
    await own.kill();
    const client = new TierQ({ addrs: own.addr });
    await client.ensureQueue("late", { lazy: true });
    const [ran, closing, waiting] = [gate(), newApp(t), newApp(t)];
    for (const { app, log, listen, health } of [closing, waiting]) {
      app.register(workerPlugin(client, "late", {}, { k: ran.open }));
      await listen();
      await until("the worker logs that it waits", () => log.length > 0);
      assert.equal((await health()).statusCode, 200);
      if (app === closing.app) await app.close();
    }
    await own.start();
    await client.enqueue("late", "k", 1);
    await ran.opened;
    await waiting.app.close();
  });

  test("logs to stderr if Fastify's logger is off", async (t) => {
    const [q, { app, listen }] = [await createQueue(tq), newApp(t, { logger: false })];
    const { mock } = t.mock.method(console, "error", () => {});
    app.register(workerPlugin(tq, q.name, { group: "missing" }, { k() {} }));
    await listen();
    await until("the worker logs its end", () => mock.calls.some((call) => /UNKNOWN_GROUP/.test(call.arguments)));
  });

  test("keeps a host's status and address out of a route's answer", async (t) => {
    const { app } = newApp(t);
    const down = new TierQ({ addrs: await freeAddr() });
    app.get("/missing", () => tq.enqueue("missing", "k", 1).catch(throwServerError));
    app.get("/down", () => down.enqueue("q", "k", 1, { timeoutMs: 100 }).catch(throwServerError));
    const answers = await Promise.all(["/missing", "/down"].map((path) => app.inject(path)));
    assert.deepEqual(
      answers.map((answer) => [answer.statusCode, answer.json().message]),
      [
        [500, "a call to the queue has failed: UNKNOWN_QUEUE"],
        [503, "a call to the queue has failed: UNAVAILABLE"],
      ],
    );
  });

  test("fails the start for bad options", async (t) => {
    const { app, listen } = newApp(t);
    app.register(workerPlugin(tq, "q", { concurrency: 0 }, { k() {} }));
    await assert.rejects(listen(), { code: "INVALID_ARGUMENT", message: /concurrency/ });
    assert.equal(app.server.listening, false);
    assert.throws(() => workerPlugin(app, {}), /as in app.register\(workerPlugin\(tq/);
    assert.throws(() => checkWorkers(), /pass the Fastify instance/);
  });
});

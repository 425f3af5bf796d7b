// A proxy's answers, connections that have died together, and deadlines. No host is needed.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { TierQ } from "tierq";
import { startProxy } from "./hosts.js";
import { gate, never, range, startWorker, until } from "./support.js";

const stored = ({ messages }) => ({ body: { results: messages.map(() => ({ address: "1" })) } });
const sizeOf = (body) => Buffer.byteLength(JSON.stringify(body));

describe("behind a proxy", { concurrency: true }, () => {
  test("a refusal is final, and has no effect", async () => {
    const elsewhere = await startProxy("", ({ body }) => stored(body));
    const headers = { Location: `http://${elsewhere.addr}/Publish` };
    const codes = { 403: "NOT_PERMITTED", 407: "AUTH_FAILED" };
    for (const status of [301, 307, 400, 403, 405, 407, 411, 414, 415, 431, 501]) {
      const proxy = await startProxy("", () => ({ status, headers, body: { message: "no" } }));
      const error = {
        code: codes[status] ?? "MALFORMED_PAYLOAD",
        effect: "none",
        message: new RegExp(`${status} .*: \\w+`),
      };
      await assert.rejects(new TierQ({ addrs: proxy.addr }).publish("q", Array(4).fill({ body: "" })), error);
      assert.equal(proxy.bodies("Publish").length, 1);
    }
    assert.deepEqual(elsewhere.bodies("Publish"), []);
  });

  for (const [status, code] of Object.entries({ 401: "AUTH_FAILED", 404: "UNAVAILABLE", 429: "RATE_LIMITED" })) {
    test(`the status ${status} is retried, and has no effect`, async () => {
      const answers = [{ status: Number(status) }];
      const proxy = await startProxy("", ({ body }) => answers.shift() ?? { body });
      const tq = new TierQ({ addrs: proxy.addr });
      assert.deepEqual(await tq.call("QueueService", "DeleteQueue", { name: "q" }), { name: "q" });
      const always = await startProxy("", () => ({ status: Number(status) }));
      const limits = { timeoutMs: 3000 };
      await assert.rejects(new TierQ({ addrs: always.addr }).enqueue("q", "k", 1, limits), { code, effect: "none" });
    });
  }

  test("no request of a batch reaches 1,000,000 bytes", async () => {
    const proxy = await startProxy("", ({ body }) => stored(body));
    const headers = Object.fromEntries(range(3).map((i) => [`\0\0\0\0${i}`, ""]));
    const options = { due: new Date(), ttlMs: 300e9, priority: 9, headers };
    const messages = range(3000).map((i) => ({ body: "x".repeat(700), key: `${i}`, ...options }));
    await new TierQ({ addrs: proxy.addr }).publish("q".repeat(80), messages);
    const sizes = proxy.bodies("Publish").map(sizeOf);
    assert.ok(sizes.length <= 5 && Math.max(...sizes) < 1_000_000, `${sizes}`);
  });

  test("a batch is halved after a 413, until one message fails alone", async () => {
    const bodies = [];
    const proxy = await startProxy("", ({ body }) => {
      if (sizeOf(body) > 10_000) return { status: 413 };
      bodies.push(...body.messages.map((message) => atob(message.body).trim()));
      return stored(body);
    });
    const messages = range(100).map((i) => ({ body: `${i}`.padEnd(i === 7 ? 10_000 : 500) }));
    const { results } = await new TierQ({ addrs: proxy.addr }).publish("q", messages).catch((error) => error);
    assert.deepEqual([results[7].code, results[7].effect], ["TOO_LARGE", "none"]);
    assert.match(results[7].message, /client_max_body_size/);
    assert.deepEqual(bodies, range(100).toSpliced(7, 1).map(String));
  });

  /** Answers when `count` calls are open, so the client has that many connections. freeze silences them all. */
  async function startBalancer(count, answer) {
    const [all, sockets, frozen] = [gate(), [], new Set()];
    let [arrived, silenced] = [0, 0];
    const proxy = await startProxy("", async ({ body, socket }) => {
      if (frozen.has(socket)) return never(silenced++);
      if (++arrived === count) all.open();
      await all.opened;
      return answer(body);
    });
    proxy.server.keepAliveTimeout = 0;
    proxy.server.on("connection", (socket) => sockets.push(socket));
    const freeze = () => sockets.map((socket) => frozen.add(socket));
    return { ...proxy, freeze, silenced: () => silenced };
  }

  test("one timeout closes all idle connections", async () => {
    const balancer = await startBalancer(8, stored);
    const tq = new TierQ({ addrs: balancer.addr });
    for (const limits of [() => ({ timeoutMs: 200 }), () => ({ signal: AbortSignal.timeout(200) })]) {
      await Promise.all(range(8).map((i) => tq.enqueue("q", "k", i)));
      balancer.freeze();
      await assert.rejects(tq.enqueue("q", "k", 1, limits()));
      const before = balancer.bodies("Publish").length;
      await tq.enqueue("q", "k", 2);
      const repeats = balancer
        .bodies("Publish")
        .slice(before)
        .filter((body) => body.messages[0].body === btoa("2"));
      assert.equal(repeats.length, 1);
    }
  });

  test("a silent poll closes all idle connections", async (t) => {
    const gone = {
      status: 404,
      body: { details: [{ type: "tierq.v1.ErrorDetail", debug: { name: "UNKNOWN_QUEUE" } }] },
    };
    const ended = gate();
    const balancer = await startBalancer(5, async ({ queue }) => {
      if (queue !== "q") return gone;
      await ended.opened;
      return setTimeout(50, { body: {} });
    });
    const start = (name) => startWorker(t, new TierQ({ addrs: balancer.addr }), { name }, {}, { k() {} });
    start("q");
    await Promise.allSettled(range(4).map(() => start("absent").ended));
    balancer.freeze();
    ended.open();
    await until("a poll gets through", () => balancer.bodies("Receive").length > 6 + balancer.silenced());
    assert.equal(balancer.silenced(), 1);
  });

  test("the waits for a token and for a queue's order count against the deadline", async () => {
    const slow = (value) => setTimeout(1000, value);
    const proxy = await startProxy("", ({ method }) => (method === "LocateQueue" ? slow({ body: {} }) : null));
    const limits = [];
    proxy.server.on(
      "request",
      ({ url, headers }) => url.endsWith("Publish") && limits.push(headers["connect-timeout-ms"]),
    );
    const options = { timeoutMs: 4500 };
    const withToken = new TierQ({ addrs: proxy.addr, token: () => slow("t") }).enqueue("q", "k", 1, options);
    const withKeys = new TierQ({ addrs: proxy.addr }).publish("q", Array(2).fill({ body: "", key: "a" }), options);
    await Promise.all([assert.rejects(withToken), assert.rejects(withKeys)]);
    assert.ok(limits.length > 0 && Math.max(...limits) <= 0.8 * 3600, `${limits}`);
  });
});

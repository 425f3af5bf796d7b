import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { defineHandler, Hold, TierQ } from "tierq";
import { Hosts } from "../dist/hosts.js";
import { readSettings } from "../dist/settings.js";
import { startProxy, tempFile } from "./hosts.js";

test("addresses are read as the Go client reads them", () => {
  const labels = (TIERQ_ADDR) => readSettings({}, { TIERQ_ADDR }).addrs.map((addr) => addr.label);
  assert.deepEqual(labels(""), ["127.0.0.1:7188"]);
  assert.deepEqual(labels(" a:1, ,[::1]:2,http://b/"), ["a:1", "[::1]:2", "b:80"]);
  assert.deepEqual(labels("https://a,b:2"), ["a:443", "b:2"]);
  for (const bad of [",", "a", ":1", "a:0", "a:65536", "a:1/x", "ftp://a:1", "u:p@a:1", "https://a,http://b"]) {
    assert.throws(() => labels(bad), /TIERQ_ADDR/, bad);
  }
});

test("options replace the environment", () => {
  const env = { TIERQ_TOKEN: "text", TIERQ_TOKEN_FILE: tempFile("file"), TIERQ_TENANT: "a", TIERQ_SERVER_NAME: "q" };
  const read = (options) => {
    const { token, tenant, tls } = readSettings(options, env);
    return [token, tenant, tls?.serverName];
  };
  assert.deepEqual(read({}), ["file", "a", "q"]);
  assert.deepEqual(read({ token: "mine", tenant: "b", tls: false }), ["mine", "b", undefined]);
});

test("a token file may have a byte order mark, CRLF and comments", () => {
  const text = "\ufeff# web\r\n\r\n se#cret # until May\r\n";
  for (const content of [text, Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()]) {
    assert.equal(readSettings({ tokenFile: tempFile(content) }, {}).token, "se#cret");
  }
});

test("bad input names its field, shows no secret, and sends nothing", async () => {
  const proxy = await startProxy("", () => assert.fail("a call was sent"));
  const tq = new TierQ({ addrs: proxy.addr, token: "SECRET" });
  const enqueue = (options) => () => tq.enqueue("q", "k", 1, options);
  const work =
    (options, handlers = { k() {} }) =>
    () =>
      tq.work("q", options, handlers);
  const cases = [
    [/token: /, () => new TierQ({ token: "SECRET\r\nX: y" })],
    [/tokenFile: .*64 KiB/, () => new TierQ({ tokenFile: tempFile("SECRET".repeat(20_000)) })],
    [/tenant/, () => new TierQ({ tenant: "a\nb" })],
    [/tls.caFile.*not a PEM/, () => new TierQ({ tls: { caFile: tempFile("SECRET") } })],
    [/tls.keyFile.*path/, () => new TierQ({ tls: { keyFile: "-----BEGIN SECRET" } })],
    [/"delay" is unknown.*delayMs/, enqueue({ delay: 5 })],
    [/delayMs/, enqueue({ delayMs: Number.NaN })],
    [/due: /, enqueue({ due: new Date("soon") })],
    [/due and delayMs/, enqueue({ due: new Date(), delayMs: 1 })],
    [/priority/, enqueue({ priority: 10 })],
    [/key: .*255/, enqueue({ key: "SECRET".repeat(50) })],
    [/dedupId/, enqueue({ dedupId: "" })],
    [/headers: "kind"/, enqueue({ headers: { kind: "x" } })],
    [/headers: .*plain/, enqueue({ headers: new Map() })],
    [/signal/, enqueue({ signal: new AbortController() })],
    [/payload/, () => tq.enqueue("q", "k", undefined)],
    [
      /jobs\[1\].payload/,
      () =>
        tq.enqueueMany(
          "q",
          [1, 1n].map((payload) => ({ kind: "k", payload })),
        ),
    ],
    [/queue: /, () => tq.enqueue("my queue", "k", 1)],
    [/message.body/, () => tq.publish("q", { body: {} })],
    [/service and method/, () => tq.call("QueueService", "list queues")],
    [/concurrency/, work({ concurrency: 0 })],
    [/timeoutMs/, work({ timeoutMs: 2 ** 31 })],
    [/timeoutMsByKind/, work({ timeoutMsByKind: { typo: 1 } })],
    [/handlers/, work({}, {})],
    [/middleware: /, work({ middleware: () => {} })],
    [/use: /, () => tq.use({})],
    [/decoder: /, () => new TierQ({ decoder: JSON })],
    [/logger: /, () => new TierQ({ logger: "stderr" })],
    [/attempts: /, () => defineHandler({ attempts: 0 }, () => {})],
    [/backoffMs: /, () => defineHandler({ backoffMs: [] }, () => {})],
    [/backoffMs\[1\]: /, () => defineHandler({ backoffMs: [1, -1] }, () => {})],
    [/validator: /, () => defineHandler({ validator: {} }, () => {})],
    [/"ordered" is unknown.*keyOrder/, () => tq.ensureQueue("q", { ordered: true, lazy: true })],
    [/keyOrder: /, () => tq.ensureQueue("q", { keyOrder: "false" })],
    [/witnesses: /, () => tq.ensureQueue("q", { witnesses: 1 })],
    [/maxAttempts: /, () => tq.ensureGroup("q", "g", { maxAttempts: 0 })],
    [/rate.periodMs: /, () => tq.ensureGroup("q", "g", { rate: { count: 1 } })],
    [/filter: /, () => tq.ensureGroup("q", "g", { filter: "kind=a" })],
    [/cron and everyMs/, () => tq.ensureSchedule("q", "s", { kind: "k", payload: 1 })],
    [/payload: .*Set/, () => tq.ensureSchedule("q", "s", { cron: "@daily", kind: "k", payload: new Set() })],
    [/interrupt: /, () => tq.cancelJob("q/0/1", { interrupt: "no" })],
    [/seconds/, () => new Hold(Number.NaN)],
    [/scope/, () => new Hold(1, "queue")],
  ];
  for (const [message, act] of cases) {
    await assert.rejects(async () => act(), { code: "INVALID_ARGUMENT", effect: "none", message });
    await assert.rejects(
      async () => act(),
      (error) => !inspect(error).includes("SECRET"),
    );
  }
  assert.doesNotMatch(inspect(tq, { depth: 9, showHidden: true }), /SECRET/);
});

test("all threads avoid a silent host while another host answers", () => {
  const hosts = new Hosts(["a", "b"]);
  new Hosts(["a", "b"], hosts.memory).failed("a", "silent");
  assert.equal(hosts.current, "b");
  hosts.failed("b", "refused");
  assert.equal(hosts.current, "b");
  hosts.failed("b", "broken");
  assert.equal(hosts.current, "a");
});

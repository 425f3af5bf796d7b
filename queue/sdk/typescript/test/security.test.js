import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { TierQ } from "tierq";
import { program, startProxy, startSingle, tempDir, tempFile } from "./hosts.js";
import { createQueue, gate, never, range, startWorker } from "./support.js";

/** Lets `tierq init` write a CA, a certificate and an operator's token. The command contacts no machine. */
function makeSecrets() {
  const dir = join(tempDir(), "fleet");
  execFileSync(program, ["init", "--dir", dir, "--full", "q1.test,q2.test", "--witness", "q3.test"]);
  const file = (name) => join(dir, "hosts", "q1.test", name);
  return { ca: file("ca.pem"), cert: file("host.pem"), key: file("host.key"), token: file("operator.token") };
}

const { token: operatorFile, ...files } = makeSecrets();
const host = await startSingle({ api_tls: files, auth: { required: true, operator_token_file: operatorFile } });
after(() => host.kill());

const tls = { caFile: files.ca, certFile: files.cert, keyFile: files.key, serverName: "q1.test" };
const client = (options) => new TierQ({ addrs: host.addr, tls, ...options });
const operator = client({ tokenFile: operatorFile });
await operator.call("AccessService", "PutTenant", { tenant: { name: "acme" } });
const acme = client({ tokenFile: operatorFile, tenant: "acme" });
const createToken = (fields) =>
  operator.call("AccessService", "CreateToken", {
    token: { tenant: "acme", roles: ["produce", "consume"], ...fields },
  });

describe("with mutual TLS and tokens", { concurrency: true }, () => {
  test("a worker waits for the renewal of an expired token file", async (t) => {
    const q = await createQueue(acme);
    const { token } = await createToken({ expiresUnixMs: Date.now() + 5000 });
    const tokenFile = tempFile(token);
    const tq = client({ tokenFile });
    const worker = startWorker(t, tq, q, {}, { k() {} });
    await worker.logs(/TOKEN_EXPIRED/);
    await assert.rejects(startWorker(t, client({ token }), q, {}, { k() {} }).ended, { code: "TOKEN_EXPIRED" });
    writeFileSync(tokenFile, (await createToken()).token);
    await tq.enqueue(q.name, "k", 1);
    await q.reach("acked", 1);
    assert.ok(!worker.log.join().includes(token));
  });

  test("a job outlasts a revoked token and a failure of the token function", async (t) => {
    const q = await createQueue(acme);
    const [old, next, finish] = [await createToken(), await createToken(), gate()];
    const answers = [() => old.token, () => Promise.reject(new Error("the vault is sealed"))];
    const token = () => (answers.shift() ?? (() => next.token))();
    const k = () => operator.call("AccessService", "RevokeToken", { id: old.id }).then(() => finish.opened);
    await q.add("k");
    await startWorker(t, client({ token }), q, { concurrency: 2 }, { k }).logs(/cannot receive/);
    finish.open();
    await q.reach("acked", 1);
    assert.equal(answers.length, 0);
  });

  test("calls share one call of the token function, and do not wait for it beyond their time limit", async (t) => {
    const q = await createQueue(acme);
    const token = t.mock.fn(async () => (await createToken()).token);
    const tq = client({ token });
    await Promise.all(range(5).map((i) => tq.enqueue(q.name, "k", i)));
    assert.equal(token.mock.callCount(), 1);
    await assert.rejects(client({ token: never }).enqueue(q.name, "k", 1, { timeoutMs: 50 }), /token source/);
  });

  test("a worker ends for a token that cannot work, and sees only its tenant", async (t) => {
    const q = await createQueue(acme);
    const work = (tq) => startWorker(t, tq, q, {}, { k() {} }).ended;
    await assert.rejects(work(client()), { code: "NOT_AUTHENTICATED" });
    await assert.rejects(work(client({ tokenFile: tempFile("wrong") })), { code: "AUTH_FAILED" });
    await assert.rejects(work(client({ token: (await createToken({ roles: ["produce"] })).token })), {
      code: "NOT_PERMITTED",
    });
    await assert.rejects(work(operator), { code: "UNKNOWN_QUEUE" });
    await q.add("k");
    work(acme);
    await q.reach("acked", 1);
  });

  test("a mistake in the TLS settings names its fix", async () => {
    const cases = [
      [/tls.caFile/, { tls: { ...tls, caFile: undefined } }],
      [/tls.serverName/, { tls: { ...tls, serverName: "other.test" } }],
      [/tls.certFile/, { tls: { ...tls, certFile: undefined, keyFile: undefined } }],
      [/the host uses TLS/, { tls: false }],
      [/does not use TLS/, { addrs: (await startProxy("")).addr }],
    ];
    for (const [message, options] of cases)
      await assert.rejects(client(options).enqueue("q", "k", 1), { code: "TLS_FAILED", message });
  });

  test("the CA file may have an intermediate CA without its root", async (t) => {
    const cwd = tempDir();
    const issue = (name, ...args) => {
      const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-keyout", `${name}.key`];
      execFileSync("openssl", ["req", "-x509", ...key, "-subj", `/CN=${name}`, "-out", `${name}.pem`, ...args], {
        cwd,
        stdio: "pipe",
      });
    };
    const by = (ca) => ["-CA", `${ca}.pem`, "-CAkey", `${ca}.key`];
    issue("root");
    issue("intermediate", ...by("root"));
    issue("server", ...by("intermediate"), "-addext", "subjectAltName=IP:127.0.0.1");
    const read = (name) => readFileSync(join(cwd, name));
    const server = createServer({ key: read("server.key"), cert: read("server.pem") }, (_, response) =>
      response.end("{}"),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    const call = (caFile) =>
      new TierQ({ addrs: `127.0.0.1:${server.address().port}`, tls: { caFile } }).call("QueueService", "ListQueues");
    assert.deepEqual(await call(join(cwd, "intermediate.pem")), {});
    await assert.rejects(call(files.ca), { code: "TLS_FAILED" });
  });

  test("a declaration that changes nothing needs no admin, and stays in its tenant", async () => {
    await acme.ensureQueue("declared", { ttlMs: 60_000 });
    const tq = client({ token: (await createToken()).token });
    await tq.ensureQueue("declared", { ttlMs: 60_000 });
    await assert.rejects(tq.ensureQueue("declared", { ttlMs: 70_000 }), { code: "NOT_PERMITTED" });
    const { id } = await tq.enqueue("declared", "k", 1);
    await assert.rejects(operator.cancelJob(id), { code: "UNKNOWN_QUEUE" });
  });

  test("a replaced certificate file is read again", async () => {
    const caFile = tempFile(readFileSync(makeSecrets().ca));
    const tq = client({ addrs: [host.addr, host.addr], tokenFile: operatorFile, tls: { ...tls, caFile } });
    copyFileSync(files.ca, caFile);
    assert.ok((await tq.call("AccessService", "ListTenants")).tenants.some((tenant) => tenant.name === "acme"));
  });
});

// Runs the manual's programs, and the applications in docs/examples/apps, as their users would.
import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { before, describe, test } from "node:test";
import { TierQ } from "tierq";
import { freeAddr, start, startSingle } from "../hosts.js";
import { range, until } from "../support.js";
import { startPostgres } from "./postgres.js";
import { here, newProject, run } from "./projects.js";

const docs = (path) => here(`../../../../../docs/${path}`);
const manual = readFileSync(docs("use/typescript.md"), "utf8");
const codeOf = (section) => /```ts\n(.*?)```/s.exec(manual.split(`\n## ${section}\n`)[1])[1];
const linesOf = (code) =>
  code
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);
const TSC = here("../../node_modules/typescript/bin/tsc");

function copyOf(app) {
  const cwd = newProject();
  cpSync(docs(`examples/apps/${app}`), cwd, { recursive: true, filter: (path) => basename(path) !== "node_modules" });
  return cwd;
}

/** Starts a server with a new host of its own, so that the server has to declare its queue. */
async function serve(t, cwd, command, env) {
  const [host, PORT] = [await startSingle(), (await freeAddr()).split(":")[1]];
  const server = start("sh", ["-c", `exec ${command}`], {
    cwd,
    env: { PATH: process.env.PATH, TIERQ_ADDR: host.addr, PORT, ...env },
  });
  t.after(async () => {
    await server.kill();
    await host.kill();
    if (t.passed === false) t.diagnostic(server.stdout + server.stderr);
  });
  const request = (path, options) => fetch(`http://localhost:${PORT}${path}`, options);
  const health = (status) =>
    until(`the health is ${status}`, async () => (await request("/healthz").catch(() => {}))?.status === status);
  await health(200);
  const tq = new TierQ({ addrs: host.addr });
  return {
    server,
    health,
    tq,
    prints: (text) => until(`the server prints ${text}`, () => (server.stdout + server.stderr).includes(text)),
    reaches: (id, state) => until(`${id} is ${state}`, async () => (await tq.getJob(id)).state === state),
    async order(id, amount) {
      const headers = { "Content-Type": "application/json" };
      const response = await request("/orders", { method: "POST", headers, body: JSON.stringify({ id, amount }) });
      assert.equal(response.status, 202);
      return (await response.json()).id;
    },
  };
}

describe("an application", { concurrency: 3 }, () => {
  test("with Fastify needs 15 lines of the manual", async (t) => {
    const [cwd, code] = [copyOf("fastify"), codeOf("Fastify")];
    const ofNewProject = /^(import Fastify |const app = |await app.listen)/;
    assert.ok(linesOf(code).filter((line) => !ofNewProject.test(line)).length <= 15);
    const added = linesOf(readFileSync(join(cwd, "server.ts"), "utf8")).filter((line) =>
      /tierq|tq\b|Worker|Reject|Job|SIG/.test(line),
    );
    assert.deepEqual(
      added.filter((line) => !linesOf(code).includes(line)),
      [],
    );
    writeFileSync(join(cwd, "server.ts"), code);
    await run(process.execPath, [TSC], { cwd });

    const { server, order, prints, reaches } = await serve(t, cwd, "node server.ts");
    await reaches(await order(7, 120), "finished");
    await prints("invoice 7");
    await reaches(await order(8, -1), "dead");
    server.kill("SIGTERM");
    assert.equal(await server.kill("SIGINT"), 0);
  });

  test("with Fastify and Postgres stores its rows, also after its connections were cut", async (t) => {
    const [cwd, { url, db }] = [copyOf("fastify"), await startPostgres(t)];
    const { release, web } = Object.fromEntries(
      linesOf(readFileSync(join(cwd, "Procfile"), "utf8")).map((line) => line.split(": ")),
    );
    await run("sh", ["-c", release], { cwd, env: { DATABASE_URL: url } });
    const { server, order, reaches } = await serve(t, cwd, web, { DATABASE_URL: url });
    await reaches(await order(100, -1), "dead");

    // The lock keeps the jobs inside their transactions until their connections are cut.
    await db.query("BEGIN; LOCK invoices");
    const ids = await Promise.all([0, ...range(7)].map((id) => order(id, 120)));
    const waiting = "FROM pg_locks WHERE NOT granted";
    await until("all jobs wait", async () => (await db.query(`SELECT ${waiting}`)).rowCount === 8);
    await db.query(`SELECT pg_terminate_backend(pid) ${waiting}; COMMIT`);
    for (const id of ids) await reaches(id, "finished");
    const { rows } = await db.query("SELECT order_id::int, amount::int FROM invoices ORDER BY 1");
    assert.deepEqual(
      rows,
      range(7).map((order_id) => ({ order_id, amount: 120 })),
    );
    assert.equal(await server.kill("SIGTERM"), 0);
  });

  test("compiles with the manual's lines for tracing, metrics and Sentry", async () => {
    const cwd = copyOf("fastify");
    const given = 'declare const tq: import("tierq").TierQ, handlers: { welcome(): void };\n';
    writeFileSync(join(cwd, "server.ts"), given + ["Tracing", "Metrics", "Sentry"].map(codeOf).join(""));
    await run(process.execPath, [TSC, "--skipLibCheck"], { cwd });
  });

  describe("with NestJS, as CommonJS,", () => {
    const cwd = copyOf("nestjs");
    before(() => run(process.execPath, [TSC], { cwd }));

    test("runs the manual's module, logs a failure, and drains at SIGTERM", async (t) => {
      assert.equal(codeOf("NestJS"), readFileSync(join(cwd, "jobs.module.ts"), "utf8"));
      assert.match(readFileSync(join(cwd, "dist/jobs.module.js"), "utf8"), /require\("tierq"\)/);
      const { server, order, prints, reaches, tq } = await serve(t, cwd, "node dist/main.js");
      const dead = await order(8, -1);
      await reaches(dead, "dead");
      for (const text of [dead, "Reject: the amount is negative"]) await prints(text);
      const id = await order(7, 120);
      await prints("writing invoice 7");
      await server.kill("SIGTERM");
      assert.equal((await tq.getJob(id)).state, "finished");
    });

    test("fails its health check when the worker has ended", async (t) => {
      const { order, reaches, health, prints, tq } = await serve(t, cwd, "node dist/main.js");
      await reaches(await order(7, 120), "finished");
      await tq.call("QueueService", "DeleteQueue", { name: "orders" });
      await health(503);
      await prints("UNKNOWN_QUEUE");
    });
  });
});

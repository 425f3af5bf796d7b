// Real hosts for the tests, and a proxy for the faults that a host cannot show on demand.
import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { until } from "./support.js";

export const program = process.env.TIERQ_BIN;
for (const name of Object.keys(process.env)) if (name.startsWith("TIERQ_")) delete process.env[name];

const root = mkdtempSync(join(tmpdir(), "tierq-ts-"));
const children = new Set();
process.on("SIGTERM", () => process.exit(1));
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(root, { recursive: true, force: true, maxRetries: 5 });
});

export const tempDir = () => mkdtempSync(join(root, "d"));

export function tempFile(content, name = "file") {
  const path = join(tempDir(), name);
  writeFileSync(path, content);
  return path;
}

/** Starts a process. `ended` resolves to its exit status or signal. */
export function start(command, args, options) {
  const child = spawn(command, args, options);
  children.add(child);
  const ended = once(child, "close").then(([status, signal]) => status ?? signal);
  const kill = (signal = "SIGKILL") => {
    child.kill(signal);
    return ended;
  };
  const started = { child, ended, kill, stdout: "", stderr: "" };
  for (const stream of ["stdout", "stderr"])
    child[stream].on("data", (data) => {
      started[stream] += data;
    });
  return started;
}

/**
 * Returns a free address below the ephemeral ports and those of the Go tests, so the port stays free while its host is
 * down. A UDP socket on the same port keeps the other test files away.
 */
export async function freeAddr() {
  for (;;) {
    const port = randomInt(8300, 10_000);
    const lock = createSocket("udp4").bind(port, "127.0.0.1").unref();
    if (!(await once(lock, "listening").catch(() => false))) continue;
    const server = http.createServer().listen(port, "127.0.0.1");
    if (!(await once(server, "listening").catch(() => false))) continue;
    await once(server.close(), "close");
    return `127.0.0.1:${port}`;
  }
}

async function startHost(member, config) {
  const admin = await freeAddr();
  const file = tempFile(
    JSON.stringify({ host: member.id, data: tempDir(), admin, low_space_bytes: "1MiB", ...config }),
  );
  let running;
  const host = {
    addr: member.api,
    kill: (signal) => running.kill(signal),
    async start() {
      running = start(program, [member.role === "full" ? "serve" : "witness", "--config", file]);
      await until(`host ${member.id} is ready`, () => {
        if (running.child.exitCode !== null) throw new Error(`the host has exited: ${running.stderr}`);
        return fetch(`http://${admin}/readyz`).then(
          (response) => response.ok,
          () => false,
        );
      });
    },
  };
  await host.start();
  return host;
}

async function member(id, role) {
  return {
    id,
    role,
    raft: await freeAddr(),
    peer: await freeAddr(),
    api: role === "full" ? await freeAddr() : undefined,
  };
}

export async function startSingle(config) {
  const only = await member(1, "full");
  return startHost(only, { single: true, hosts: [only], ...config });
}

/** Starts two full hosts and a witness, each in its own process. */
export async function startFleet() {
  const hosts = [await member(1, "full"), await member(2, "full"), await member(3, "witness")];
  return Promise.all(hosts.map((one) => startHost(one, { hosts })));
}

/** Serves each call with intercept({ method, body, pass }), which returns { status, body }, or null to hang up. */
export async function startProxy(target, intercept = ({ pass }) => pass()) {
  const calls = [];
  const server = http.createServer(async (request, response) => {
    const body = await json(request).catch(() => undefined);
    const call = { method: request.url.split("/").pop(), body };
    const pass = (changed = body) => forward(`http://${target}${request.url}`, changed).catch(() => null);
    calls.push(call);
    const answer = body && (await intercept({ ...call, pass, socket: request.socket }));
    if (answer) response.writeHead(answer.status ?? 200, answer.headers).end(JSON.stringify(answer.body));
    else response.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  server.unref().on("connection", (socket) => socket.unref());
  const bodies = (method) => calls.filter((call) => call.method === method).map((call) => call.body);
  return { addr: `127.0.0.1:${server.address().port}`, server, bodies };
}

async function forward(url, body) {
  const request = http.request(url, { method: "POST", headers: { "Content-Type": "application/json" } });
  const [response] = await once(request.end(JSON.stringify(body)), "response");
  return { status: response.statusCode, body: await json(response) };
}

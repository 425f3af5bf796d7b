import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { type Job, Reject, TierQ, testJob } from "tierq";

// The code under test, which you would import from your application.
const handlers = (send: (to: string) => void) => ({
  async welcome(job: Job<{ to: string }>) {
    if (!job.payload.to) throw new Reject("no recipient");
    send(job.payload.to);
  },
});

test("the handler rejects a mail without a recipient", async () => {
  await assert.rejects(handlers(assert.fail).welcome(testJob({ to: "" })), Reject);
});

test("the worker sends an enqueued mail", { timeout: 120_000 }, async (t) => {
  const tq = new TierQ({ addrs: await startFleet(t), tls: false, token: "", tenant: "" });
  await tq.call("QueueService", "CreateQueue", { name: "mail" });
  await tq.enqueue("mail", "welcome", { to: "ada" });

  const stop = new AbortController();
  const send = t.mock.fn((_to: string) => stop.abort());
  await tq.work("mail", { signal: AbortSignal.any([stop.signal, t.signal]) }, handlers(send));
  assert.deepEqual(send.mock.calls[0].arguments, ["ada"]);
});

/** Runs `tierq dev` on free ports until the test ends, and returns its address. */
async function startFleet(t: TestContext): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), "tierq-"));
  const args = ["dev", "--dir", dir, "--api", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--log", "error"];
  const dev = spawn(process.env.TIERQ_BIN ?? "tierq", args, { stdio: ["ignore", "pipe", "inherit"] });
  t.after(async () => {
    if (dev.kill("SIGKILL")) await once(dev, "exit");
    await rm(dir, { recursive: true });
  });
  for await (const line of createInterface({ input: dev.stdout })) {
    const match = /--addr (\S+)/.exec(line);
    if (match) return match[1];
  }
  throw new Error("tierq dev did not start");
}

// situation.ts is the worker of TestSituations in TypeScript. See goSituation.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { type Job, TierQ } from "tierq";

const { QUEUE = "", KIND = "", GATE = "", TIME_LIMIT_MS, UNKNOWN_KIND_MS } = process.env;

async function run(job: Job<string>) {
  const [name, action] = job.payload.split(" ");
  console.log(`started ${name} ${job.attempt} ${job.id} ${job.idempotencyKey}`);
  if (action === "child" && !existsSync(GATE)) {
    const child = spawn("sh", ["-c", "echo child $$; exec sleep 600"], { stdio: "inherit" });
    throw new Error(`the child has ended: ${await once(child, "exit")}`);
  }
  if (action === "fail" && !existsSync(GATE)) {
    throw new Error("no such account"); // the failing line
  }
  while (!existsSync(GATE)) {
    await setTimeout(50);
  }
  if (action === "crash") {
    await setTimeout(100);
    process.kill(process.pid, "SIGKILL");
  }
  await setTimeout(400);
  console.log("done", name);
}

const options = {
  group: "workers",
  concurrency: 16,
  timeoutMs: Number(TIME_LIMIT_MS),
  unknownKindDelayMs: 500,
  unknownKindTimeoutMs: Number(UNKNOWN_KIND_MS),
};
await new TierQ<Record<string, string>>().work(QUEUE, options, { [KIND]: run });

// drill.ts produce|work QUEUE is the drill's program in TypeScript. See goDrill.
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { Hold, type Job, TierQ } from "tierq";

const [role, queue] = process.argv.slice(2);
const tq = new TierQ<{ drill: string }>();

async function enqueue(line: string) {
  const [name, , key] = line.split(" ");
  await tq.enqueue(queue, "drill", line, { key });
  console.log("confirmed", name);
}

async function drill({ payload, signal }: Job<string>) {
  const [name, seconds, key] = payload.split(" ");
  if (existsSync(`${process.env.DRILL_LIMITS}/${key}`)) {
    console.log("held", name);
    throw new Hold(1, "key");
  }
  console.log("started", name);
  await setTimeout(1000 * Number(seconds), null, { signal });
  console.log("done", name);
}

if (role === "produce") {
  createInterface({ input: process.stdin }).on("line", enqueue);
} else {
  await tq.work(queue, { group: "workers", concurrency: 32, timeoutMs: 600_000 }, { drill });
}

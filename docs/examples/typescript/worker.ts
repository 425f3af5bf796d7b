// Runs the jobs of producer.ts until SIGINT or SIGTERM, and prints the id of each finished job.
import { setTimeout } from "node:timers/promises";
import { type Job, TierQ } from "tierq";

async function resize({ payload, signal }: Job<{ id: string | number; seconds?: number }>) {
  await setTimeout(1000 * (payload.seconds ?? 0), undefined, { signal });
  console.log(String(payload.id));
}

const [queue, group] = process.argv.slice(2);
if (!queue || !group) throw new Error("usage: node worker.ts QUEUE GROUP");

await new TierQ().work(queue, { group, concurrency: 16, timeoutMs: 15 * 60_000 }, { resize });

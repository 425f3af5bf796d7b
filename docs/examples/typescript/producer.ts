// Enqueues a job for each JSON line on stdin. A second run within the dedup window stores nothing twice.
import { createInterface } from "node:readline";
import { type NewJob, TierQ } from "tierq";

type Jobs = { resize: { id: string | number; seconds?: number } };

const [queue] = process.argv.slice(2);
if (!queue) throw new Error("usage: node producer.ts QUEUE < jobs.jsonl");

const tq = new TierQ<Jobs>();
const batch: NewJob<Jobs>[] = [];
for await (const line of createInterface({ input: process.stdin })) {
  if (line.trim() === "") continue;
  const payload: Jobs["resize"] = JSON.parse(line.trim());
  if (!["string", "number"].includes(typeof payload.id)) throw new Error('each line needs an "id"');
  batch.push({ kind: "resize", payload, dedupId: String(payload.id) });
  if (batch.length === 100) await tq.enqueueMany(queue, batch.splice(0));
}
await tq.enqueueMany(queue, batch);

// producer.ts QUEUE was written for the release 21f3e6c. DO NOT EDIT: if it fails, the package has broken its users.
import { BatchError, type MessageOptions, type NewJob, type Published, TierQ, TierQError } from "tierq";

interface Jobs {
  greet: { to: string };
  end: string;
}

const queue = process.argv[2];
const tq = new TierQ<Jobs>({ addrs: process.env.TIERQ_ADDR, tls: false });

const safely = { idempotent: true, timeoutMs: 60_000 };
await tq.call("QueueService", "CreateQueue", { name: queue, options: { maxBodyBytes: 1000 } }, safely);
await tq.call("GroupService", "CreateGroup", { queue, name: "workers", config: { delaysMs: [1], fair: true } }, safely);

const options: MessageOptions = { key: "schlüssel", dedupId: "ada", priority: 3, headers: { lang: "en" } };
const first: Published = await tq.enqueue(queue, "greet", { to: "ada" }, { ttlMs: 3_600_000, ...options });
const again = await tq.enqueue(queue, "greet", { to: "ada" }, { ...options, signal: AbortSignal.timeout(60_000) });
console.log("stored", first.id.slice(queue.length), first.partition, first.address);
console.log("duplicate", again.duplicate && again.id === first.id ? "True" : "False");

await tq.enqueue(queue, "greet", { to: "delayed" }, { delayMs: 50 });
await tq.enqueue(queue, "greet", { to: "due" }, { due: new Date(Date.now() + 50) });
await tq.publish(queue, { body: new TextEncoder().encode('{"to": "raw"}'), headers: { kind: "greet" } });
const outcomes = ["fail", "retry", "hold", "release", "reject"];
const batch = outcomes.map((outcome): NewJob<Jobs> => ({ kind: "end", payload: outcome, key: outcome }));
console.log("batch", (await tq.enqueueMany(queue, batch)).length);

try {
  await tq.publish(queue, [{ body: '{"to": "small"}', headers: { kind: "greet" } }, { body: "x".repeat(2000) }]);
} catch (error) {
  if (!(error instanceof BatchError)) throw error;
  console.log("results", ...error.results.map((result) => (result instanceof TierQError ? result.code : "stored")));
}
try {
  await tq.enqueue("missing", "end", "");
} catch (error) {
  if (!(error instanceof TierQError)) throw error;
  console.log("refused", error.code, error.effect, error.class);
}

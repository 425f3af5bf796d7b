// Usage: make build, then node bench/tierq_jobs.js N, with TIERQ_ADDR and BENCH_QUEUE set.
import { setTimeout } from "node:timers/promises";
import { TierQ } from "../dist/index.js";
import { concurrency, count, measure, queueName } from "./workload.js";

const tq = new TierQ();
const stop = new AbortController();
let worker;

function enqueue(payloads) {
  const jobs = payloads.map((payload) => ({ kind: "noop", payload }));
  return tq.enqueueMany(queueName, jobs);
}

async function unfinished() {
  const { groups } = await tq.call("GroupService", "ListGroups", { queue: queueName }, { idempotent: true });
  return Number(groups.find((group) => group.name === "workers").unfinished ?? 0);
}

async function drain() {
  let handled = 0;
  await new Promise((resolve) => {
    const noop = async () => ++handled === count && resolve();
    worker = tq.work(queueName, { group: "workers", concurrency, signal: stop.signal }, { noop });
  });
  while ((await unfinished()) > 0) await setTimeout(2);
}

await measure(enqueue, drain);
stop.abort();
await worker;

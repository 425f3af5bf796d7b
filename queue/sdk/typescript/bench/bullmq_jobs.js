// Usage: npm ci in bench/, then node bench/bullmq_jobs.js N, with REDIS_URL and BENCH_QUEUE set.
import { Queue, Worker } from "bullmq";
import { concurrency, count, measure, queueName } from "./workload.js";

if (!process.env.REDIS_URL) throw new Error("set REDIS_URL to the address of Redis");
const connection = { url: process.env.REDIS_URL };
// TierQ keeps no finished jobs either.
const queue = new Queue(queueName, { connection, defaultJobOptions: { removeOnComplete: true } });
let worker;

function enqueue(payloads) {
  return queue.addBulk(payloads.map((data) => ({ name: "noop", data })));
}

function drain() {
  let completed = 0;
  worker = new Worker(queueName, async () => {}, { connection, concurrency });
  return new Promise((resolve, reject) => {
    worker.on("error", reject).on("completed", () => ++completed === count && resolve());
  });
}

await queue.waitUntilReady();
await measure(enqueue, drain);
await worker.close();
await queue.close();

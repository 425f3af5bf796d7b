// worker.ts QUEUE was written for the release 21f3e6c. DO NOT EDIT: if it fails, the package has broken its users.
import assert from "node:assert";
import { type Handlers, Hold, type Job, Reject, Release, Retry, TierQ, testJob, type WorkOptions } from "tierq";

interface Jobs {
  greet: { to: string };
  end: string;
}

const queue = process.argv[2];
const seen = new Set<string>();

async function greet(job: Job<Jobs["greet"]>) {
  assert(job.publishedAt < new Date());
  assert.deepEqual(JSON.parse(job.body), job.payload);
  console.log(job.kind, job.id.slice(queue.length), job.payload.to, job.priority, job.key, job.headers.lang ?? "-");
}

function end(job: Job<string>) {
  job.signal.throwIfAborted();
  console.log(job.payload, "attempt", job.attempt, job.lastFailure.includes("busy") ? "after a failure" : "");
  if (seen.has(job.id)) return;
  seen.add(job.id);
  const outcomes: Record<string, Error> = {
    fail: new Error("busy"),
    retry: new Retry(0.05, "busy"),
    hold: new Hold(0.05, "key"),
    release: new Release(),
    reject: new Reject("hopeless"),
  };
  throw outcomes[job.payload];
}

assert.equal(testJob({ to: "ada" }, { attempt: 2 }).attempt, 2);

const handlers: Handlers<Jobs> = { greet, end };
const options: WorkOptions<Jobs> = {
  group: "workers",
  concurrency: 4,
  leaseMs: 120_000,
  drainMs: 20_000,
  timeoutMsByKind: { greet: 90_000 },
  consumer: "released",
  logger: console,
};
await new TierQ<Jobs>().work(queue, options, handlers);
console.log("stopped");

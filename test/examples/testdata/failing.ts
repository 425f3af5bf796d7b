// failing.ts is a worker that fails each attempt at another line. See TestStacksInTheConsole.
import { type Job, TierQ } from "tierq";

async function failing(job: Job<string>) {
  if (job.attempt === 1) {
    throw new Error("the first failure");
  }
  throw new TypeError("the second failure");
}

const queue = process.env.FAILING_QUEUE ?? "";
await new TierQ<{ failing: string }>().work(queue, { group: "workers" }, { failing });

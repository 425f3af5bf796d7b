import assert from "node:assert/strict";
import { test } from "node:test";
import { type Job, Reject, TierQ } from "tierq";
import { recordJobs, runJob } from "tierq/testing";

// The code under test, which you would import from your application.
const tq = new TierQ<{ welcome: { to: string } }>();
const signUp = (to: string) => tq.enqueue("mail", "welcome", { to }, { dedupId: to });
async function welcome(job: Job<{ to: string }>) {
  if (!job.payload.to) throw new Reject("no recipient");
}

test("a sign-up enqueues a mail", async () => {
  const { jobs } = recordJobs(tq);
  await signUp("ada");
  assert.deepEqual(jobs, [{ queue: "mail", kind: "welcome", payload: { to: "ada" }, dedupId: "ada" }]);
});

test("a mail without a recipient becomes a dead letter", async () => {
  const { outcome, reason } = await runJob(tq, { welcome }, { kind: "welcome", payload: { to: "" } });
  assert.deepEqual([outcome, reason], ["reject", "no recipient"]);
});

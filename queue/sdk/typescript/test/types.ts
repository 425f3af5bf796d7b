// Compiled against the built declarations, and never run.
import { type Job, TierQ } from "tierq";

interface Jobs {
  welcome: { to: string };
  resize: { width: number };
}

const tq = new TierQ<Jobs>();
await tq.enqueue("q", "welcome", { to: "ada" });
await tq.work("q", { timeoutMsByKind: { resize: 5 } }, { resize: (job) => job.payload.width.toFixed() });
await new TierQ().work("q", {}, { welcome: (job: Job<Jobs["welcome"]>) => job.payload.to });
const status = await tq.getJob((await tq.enqueue("q", "resize", { width: 1 })).id);
status.history.map((attempt) => attempt.outcome === "lost" && attempt.detail.length);

// @ts-expect-error: no such state
void (status.state === "done");
// @ts-expect-error: an unknown kind
await tq.enqueue("q", "goodbye", { to: "ada" });
// @ts-expect-error: the payload of another kind
await tq.enqueue("q", "welcome", { width: 1 });
// @ts-expect-error: the payload of another kind
await tq.enqueueMany("q", [{ kind: "welcome", payload: { width: 1 } }]);
// @ts-expect-error: the payload of another kind
await tq.work("q", {}, { resize: (job) => job.payload.to });

// What becomes of a job whose handler has thrown.
import type { TierQError } from "./errors.js";
import { read } from "./failure.js";
import type { Job } from "./job.js";
import { requestedSettle } from "./outcomes.js";

/** "nack" uses an attempt, and "reject" makes a dead letter. "release" and "interrupted" use no attempt. */
export type JobOutcome = "ack" | "nack" | "reject" | "release" | "interrupted";

/** What the outcome depends on besides the job and the error. */
export interface Circumstances {
  /** The kind's limit. */
  attempts: number | undefined;
  stopping: boolean;
}

const CIRCUMSTANCES = Symbol.for("tierq.circumstances");

/** Lets outcomeOf, from any copy of this package, judge the job as its worker will. */
export function attachCircumstances(job: Job, current: () => Circumstances): void {
  Object.defineProperty(job, CIRCUMSTANCES, { value: current });
}

/** Tells middleware what becomes of its job if next has thrown this error. Without an error the result is "ack". */
export function outcomeOf(job: Job, error?: unknown): JobOutcome {
  if (error === undefined) return "ack";
  const current = read(job, CIRCUMSTANCES) as (() => Circumstances) | undefined;
  return failureOutcome(job, error, current?.() ?? { attempts: undefined, stopping: false });
}

/** An ordinary error uses no attempt after a stop or a lost lease, unless the time limit came first. */
export function failureOutcome(job: Job, error: unknown, { attempts, stopping }: Circumstances): JobOutcome {
  const cancellation: TierQError | undefined = job.signal.reason;
  const method = requestedSettle(error)?.method;
  if (!method && (cancellation ? cancellation.code !== "JOB_TIMEOUT" : stopping)) return "interrupted";
  if (method === "Release") return "release";
  return method === "Reject" || job.attempt >= (attempts ?? Infinity) ? "reject" : "nack";
}

import type { Job } from "../job.js";
import { STUCK_AFTER_MS } from "../link.js";
import { onAbort } from "../time.js";
import { type JobOutcome, outcomeOf } from "../verdict.js";

/**
 * Calls next and passes its result on. It calls onEnd once, in the caller's context, when the worker settles the job.
 * The worker does not wait for a stuck handler, which may never return, so the error is then the signal's reason.
 */
export async function observe(
  job: Job,
  next: () => Promise<void>,
  onEnd: (outcome: JobOutcome, error: unknown) => void,
): Promise<void> {
  const running = next();
  let timer: NodeJS.Timeout | undefined;
  let forget: (() => void) | undefined;
  const error = await new Promise((resolve) => {
    running.then(() => resolve(undefined), resolve);
    forget = onAbort(job.signal, () => {
      timer = setTimeout(resolve, STUCK_AFTER_MS, job.signal.reason);
    });
  });
  forget?.();
  clearTimeout(timer);
  onEnd(outcomeOf(job, error), error);
  return running;
}

import { types } from "node:util";
import { brand } from "./brand.js";
import { invalid } from "./errors.js";
import { read, reasonOf } from "./failure.js";
import { YEAR_MS } from "./time.js";
import type { Settle } from "./wire.js";

export type HoldScope = "message" | "key" | "group";

export const ACK: Settle = { method: "Ack", late: true };
/** For a job that has not started, or that a stop has interrupted. The group's rate limit gets its token back. */
export const GIVE_BACK: Settle = { method: "Release", unsent: true };

/** Marks an outcome. Unlike instanceof, the mark also works if an application has two copies of this package. */
const SETTLE = Symbol.for("tierq.settle");
const MAX_CAUSES = 16;
/** A job that no handler can start uses no attempt, so without a delay it would keep the worker and the host busy. */
const MIN_UNHANDLED_DELAY_MS = 100;

class Outcome extends Error {
  constructor(message: string, settle: Settle, options?: ErrorOptions) {
    super(message, options);
    Object.defineProperty(this, SETTLE, { value: settle });
  }
}

/** Runs the job again after a delay, without using an attempt. With a scope, its key or its group waits too. */
export class Hold extends Outcome {
  override name = "Hold";
  readonly seconds: number;
  readonly scope: HoldScope;

  constructor(seconds: number, scope: HoldScope = "message", options?: ErrorOptions) {
    if (!["message", "key", "group"].includes(scope)) throw invalid('Hold: scope: use "message", "key" or "group"');
    const delayMs = delayOf("Hold", seconds);
    const hold = scope === "message" || delayMs === 0 ? undefined : scope;
    super(`held for ${seconds} s`, { method: "Release", delayMs, hold }, options);
    this.seconds = seconds;
    this.scope = scope;
  }
}

/** Fails the attempt, and retries the job after this delay instead of the group's backoff. */
export class Retry extends Outcome {
  override name = "Retry";
  readonly seconds: number;

  constructor(seconds: number, reason = `retry in ${seconds} s`, options?: ErrorOptions) {
    super(
      reason,
      { method: "Nack", reason: reasonOf(reason, options?.cause), delayMs: delayOf("Retry", seconds) },
      options,
    );
    this.seconds = seconds;
  }
}

/** Makes the job a dead letter at once. The dead letter keeps the first 255 bytes of the reason. */
export class Reject extends Outcome {
  override name = "Reject";

  constructor(reason: string, options?: ErrorOptions) {
    super(reason, { method: "Reject", reason: reasonOf(reason, options?.cause) }, options);
  }
}

/** Gives the job back at once, without using an attempt. */
export class Release extends Outcome {
  override name = "Release";

  constructor(options?: ErrorOptions) {
    super("released", { method: "Release" }, options);
  }
}

for (const [name, type] of Object.entries({ Hold, Retry, Reject, Release })) brand(type, name);

/** A delay is often computed from another service's answer, so a value out of range is cut and not refused. */
function delayOf(outcome: string, seconds: number): number {
  if (typeof seconds !== "number" || Number.isNaN(seconds)) throw invalid(`${outcome}: seconds: pass a number`);
  return Math.min(Math.max(Math.ceil(seconds * 1000), 0), YEAR_MS);
}

/** Releases a job that no handler can start. It becomes a dead letter if that lasts for giveUpAfterMs. */
export function unhandled(why: string, delayMs: number, giveUpAfterMs: number): Settle {
  return {
    method: "Release",
    unsent: true,
    reason: reasonOf(why),
    delayMs: Math.ceil(Math.max(delayMs, MIN_UNHANDLED_DELAY_MS)),
    giveUpAfterMs: Math.ceil(giveUpAfterMs),
  };
}

/** An outcome that is returned by mistake must not finish the job. */
export function throwIfOutcome(result: unknown): void {
  if (requestedSettle(result)) throw result;
}

/** Returns the settle that a value asks for, if the value or one of its causes is an outcome. */
export function requestedSettle(value: unknown): Settle | undefined {
  let link = value;
  for (let depth = 0; types.isNativeError(link) && depth < MAX_CAUSES; depth++) {
    const settle = read(link, SETTLE);
    if (settle) return settle as Settle;
    link = read(link, "cause");
  }
  return undefined;
}

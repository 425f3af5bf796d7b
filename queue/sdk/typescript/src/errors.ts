import { brand } from "./brand.js";
import type { ErrorDetail } from "./wire.js";

/** "none" means that the call has changed nothing, and "maybe" that its outcome is unknown. */
export type Effect = "none" | "maybe" | "done";

export interface ErrorFields {
  code: string;
  text: string;
  class: string;
  effect?: Effect;
  status?: number;
  retryAfterMs?: number;
  dedupId?: string;
  cause?: unknown;
}

/** A refused or failed call, an invalid argument, or the reason why a worker or a job has stopped. */
export class TierQError extends Error {
  override name = "TierQError";
  /** The name of the error code, such as "UNKNOWN_QUEUE". */
  readonly code: string;
  /** The message without the code. */
  readonly text: string;
  /** The code's class, such as "retry" or "permanent". */
  readonly class: string;
  readonly effect: Effect;
  /** The HTTP status, if the whole call was refused. */
  readonly status: number | undefined;
  readonly retryAfterMs: number | undefined;
  /** The dedup id of a failed publish. Publish again with this id if the effect is "maybe". */
  readonly dedupId: string | undefined;

  constructor(fields: ErrorFields) {
    const doubt = fields.effect === "maybe" ? " (the call may have taken effect)" : "";
    super(`${fields.code}: ${fields.text}${doubt}`, fields.cause === undefined ? {} : { cause: fields.cause });
    this.code = fields.code;
    this.text = fields.text;
    this.class = fields.class;
    this.effect = fields.effect ?? "none";
    this.status = fields.status;
    this.retryAfterMs = fields.retryAfterMs;
    this.dedupId = fields.dedupId;
  }
}
brand(TierQError, "TierQError");

/** Returns a copy of the error with some fields changed. */
export function amend(error: TierQError, changes: Partial<ErrorFields>): TierQError {
  return new TierQError({ ...error, cause: error.cause, ...changes });
}

export function invalid(text: string, cause?: unknown): TierQError {
  return new TierQError({ code: "INVALID_ARGUMENT", class: "permanent", text, cause });
}

export function unavailable(text: string, effect: Effect, cause?: unknown): TierQError {
  return new TierQError({ code: "UNAVAILABLE", class: "retry", text, effect, cause });
}

export function cancelled(signal: AbortSignal, effect: Effect): TierQError {
  const text = "the caller's signal has aborted the call";
  return new TierQError({ code: "CANCELLED", class: "permanent", text, effect, cause: signal.reason });
}

/** Converts a host's refusal of a call, or of one item. An older host sends no class, so its items are repeated. */
export function refusal(detail: ErrorDetail, status?: number): TierQError {
  return new TierQError({
    code: detail.name ?? "UNKNOWN",
    text: detail.text ?? "",
    class: detail.class ?? "retry",
    effect: detail.effect === "EFFECT_NONE" ? "none" : detail.effect === "EFFECT_DONE" ? "done" : "maybe",
    retryAfterMs: detail.retryAfterMs,
    status,
  });
}

/** Reports whether a later try may succeed. A fault of the class "operator" often affects only one host. */
export function isTransient(error: TierQError): boolean {
  return ["retry", "ask-again", "operator"].includes(error.class);
}

/** Throws anything but a TierQError again, so that no retry loop hides a bug. */
export function expected(error: unknown): TierQError {
  if (error instanceof TierQError) return error;
  throw error;
}

/** Describes any thrown value in at most maxBytes of valid UTF-8. */
export function describe(thrown: unknown, maxBytes = 1024): string {
  try {
    const text = String((thrown as Error | undefined)?.message || thrown);
    const bytes = Buffer.from(text.slice(0, maxBytes)).subarray(0, maxBytes);
    return new TextDecoder().decode(bytes, { stream: true }); // A stream holds back a character that was cut.
  } catch {
    return "a value without a text was thrown";
  }
}

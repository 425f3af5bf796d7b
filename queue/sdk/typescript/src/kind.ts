// The options of one kind of job.
import { checkFields, checkInteger, checkNumber, checkTimeout } from "./check.js";
import { invalid } from "./errors.js";
import { read } from "./failure.js";
import type { Handler, Job } from "./job.js";
import { Reject, requestedSettle } from "./outcomes.js";
import { stepOf } from "./payload.js";
import { YEAR_MS } from "./time.js";

export interface KindOptions {
  /** The most attempts. The group's limit holds too. */
  attempts?: number;
  /** Replaces the group's backoff: delays of which the last repeats, or a function of the failed attempt's number. */
  backoffMs?: readonly number[] | ((attempt: number) => number);
  /** Replaces the worker's timeoutMs. */
  timeoutMs?: number;
}

/** A Standard Schema, as zod, Valibot and ArkType make them, or a function that returns the payload or throws. */
export type Validator<Payload> = StandardSchema<Payload> | ((payload: unknown) => Payload | Promise<Payload>);

interface StandardSchema<Output> {
  readonly "~standard": { readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>> };
}

type Validation<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

const OPTIONS = Symbol.for("tierq.kind");
const MAX_ISSUES = 5;

/** Gives a handler options. The handler's payload is the validator's result, and a failure makes a dead letter. */
export function defineHandler<Payload>(
  options: KindOptions & { validator: Validator<Payload> },
  handler: Handler<Payload>,
): Handler;
/** Gives a handler its own attempts, backoff or time limit. */
export function defineHandler<Payload>(options: KindOptions, handler: Handler<Payload>): Handler<Payload>;
export function defineHandler(options: KindOptions & { validator?: Validator<unknown> }, handler: Handler): Handler {
  checkFields("options", options, ["attempts", "backoffMs", "timeoutMs", "validator"]);
  if (typeof handler !== "function") throw invalid("handler: pass a function after the options");
  const validate = options.validator === undefined ? undefined : validateWith(options.validator);
  async function defined(this: unknown, job: Job) {
    return handler.call(this, validate ? { ...job, payload: await validate(job.payload) } : job);
  }
  return Object.defineProperty(defined, OPTIONS, { value: { ...optionsOf(handler), ...checked(options) } });
}

/** Returns the options that defineHandler has given to a handler, in any copy of this package. */
export function optionsOf(handler: Handler): KindOptions {
  return read(handler, OPTIONS) ?? {};
}

/** Returns the kind's delay after a failed attempt, if it has one. Throws if the kind's function is faulty. */
export function delayAfter({ backoffMs }: KindOptions, attempt: number): number | undefined {
  if (!backoffMs) return undefined;
  const ms = typeof backoffMs === "function" ? backoffMs(attempt) : (backoffMs[attempt - 1] ?? backoffMs.at(-1));
  if (typeof ms !== "number" || Number.isNaN(ms)) throw invalid("backoffMs: return a number of milliseconds");
  return Math.min(Math.max(Math.ceil(ms), 0), YEAR_MS);
}

function checked({ attempts, backoffMs, timeoutMs }: KindOptions): KindOptions {
  const options: KindOptions = {};
  if (attempts !== undefined) options.attempts = checkInteger("attempts", attempts, 1, 1_000_000);
  if (timeoutMs !== undefined) options.timeoutMs = checkTimeout("timeoutMs", timeoutMs);
  if (typeof backoffMs === "function") {
    options.backoffMs = backoffMs;
  } else if (Array.isArray(backoffMs) && backoffMs.length > 0) {
    options.backoffMs = Array.from(backoffMs, (ms, i) => checkNumber(`backoffMs[${i}]`, ms, 0, YEAR_MS));
  } else if (backoffMs !== undefined) {
    throw invalid("backoffMs: pass delays, such as [1000, 60_000], or a function of the attempt's number");
  }
  return options;
}

function validateWith(validator: Validator<unknown>): (payload: unknown) => Promise<unknown> {
  // A schema can be a function too, which then returns its issues instead of throwing.
  const schema = read(validator, "~standard") as StandardSchema<unknown>["~standard"] | undefined;
  if (typeof (schema?.validate ?? validator) !== "function") {
    throw invalid("validator: pass a Standard Schema, such as zod's, or a function that returns the payload");
  }
  return async (payload) => {
    try {
      if (!schema) return await (validator as (payload: unknown) => unknown)(payload);
      const result = await schema.validate(payload);
      if (!result.issues) return result.value;
      throw new Reject(`the payload is invalid: ${result.issues.slice(0, MAX_ISSUES).map(describeIssue).join("; ")}`);
    } catch (cause) {
      throw requestedSettle(cause) ? cause : new Reject("the payload is invalid", { cause });
    }
  };
}

function describeIssue({ message, path = [] }: Issue): string {
  const steps = Array.from(path, (step) => stepOf(typeof step === "object" ? step.key : step));
  return `payload${steps.join("")}: ${message}`;
}

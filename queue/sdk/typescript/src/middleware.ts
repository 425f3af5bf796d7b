import { invalid } from "./errors.js";
import type { Job } from "./job.js";
import type { MessageOptions } from "./message.js";
import { throwIfOutcome } from "./outcomes.js";
import type { Published } from "./publish.js";

/**
 * Wraps each job that has a handler. next decodes the payload, validates it and runs the handler, so job.payload is
 * undefined here. Middleware can change the outcome by throwing, or by catching the error of next.
 */
export interface Middleware {
  (job: Job, next: () => Promise<void>): unknown;
  /** Called for each settle that a host has refused or has never answered. Such a job may run again. */
  onRefusedSettle?(refused: RefusedSettle): void;
}

export interface RefusedSettle {
  readonly queue: string;
  readonly group: string;
  /** The job's id. */
  readonly id: string;
  /** The name of the error code, such as "UNKNOWN_DELIVERY". */
  readonly code: string;
}

/** One call of enqueue, enqueueMany or publish. */
export interface Enqueue {
  readonly queue: string;
  /** The messages as the caller gave them. They are encoded already, so a change has no effect. */
  readonly messages: readonly EnqueuedMessage[];
  /** Headers to add to each message. A message's own header wins, and none is added beyond 64. */
  readonly headers: Record<string, string>;
}

/** A job has a kind and a payload, and a message of publish has a body. */
export interface EnqueuedMessage extends Readonly<MessageOptions> {
  readonly kind?: string;
  readonly payload?: unknown;
  readonly body?: string | Uint8Array;
}

/** Wraps each enqueue or publish call. It must call next or throw. The caller gets the result or the error of next. */
export type EnqueueMiddleware = (enqueue: Enqueue, next: () => Promise<readonly Published[]>) => unknown;

type Layer<Subject, Result> = (subject: Subject, next: () => Promise<Result>) => unknown;

export function checkMiddleware<T>(list: readonly T[]): T[] {
  if (Array.isArray(list) && list.every((layer) => typeof layer === "function")) return [...list];
  throw invalid("middleware: pass an array of functions, such as [(job, next) => next()]");
}

/** Runs a handler inside middleware, of which the first is the outermost. */
export async function aroundJob([layer, ...rest]: readonly Middleware[], job: Job, run: () => unknown): Promise<void> {
  try {
    throwIfOutcome(await (layer ? callLayer(layer, job, () => aroundJob(rest, job, run)) : run()));
  } catch (error) {
    throw error === undefined ? new Error("undefined") : error; // For outcomeOf, undefined stands for success.
  }
}

/** Stores messages inside middleware, of which the first is the outermost. */
export async function aroundEnqueue(
  [layer, ...rest]: readonly EnqueueMiddleware[],
  enqueue: Enqueue,
  store: () => Promise<Published[]>,
): Promise<Published[]> {
  if (!layer) return store();
  let stored: Promise<Published[]> | undefined;
  await callLayer(layer, enqueue, () => {
    stored = aroundEnqueue(rest, enqueue, store);
    return stored;
  });
  if (!stored) throw invalid("middleware: an enqueue middleware has returned without calling next: call it, or throw");
  return stored;
}

/** Also waits for a call of next that the layer has not awaited, because a job must not be acked while it runs. */
async function callLayer<Subject, Result>(
  layer: Layer<Subject, Result>,
  subject: Subject,
  inner: () => Promise<Result>,
): Promise<unknown> {
  const open = new Set<Promise<Result>>();
  const result = await layer(subject, () => {
    // The extra step keeps a call that fails at once open until a layer that ignores it has returned.
    const call = inner().then((value) => value);
    const close = () => open.delete(call);
    open.add(call);
    call.then(close, close);
    return call;
  });
  if (open.size > 0) await Promise.all(open);
  return result;
}

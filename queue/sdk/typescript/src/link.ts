// The messages and the memory that a worker shares with the lease thread.
import type { MessagePort } from "node:worker_threads";
import type { ErrorFields } from "./errors.js";
import type { LogFields } from "./logger.js";
import type { Settings } from "./settings.js";
import { now } from "./time.js";
import type { Message, Settle } from "./wire.js";
import type { Subscription } from "./work-options.js";

/** How long a handler may take to return after its signal has aborted. */
export const STUCK_AFTER_MS = 1000;
/** The least time between two equal warnings, so that an outage does not flood the log. */
export const WARNING_GAP_MS = 10_000;

/** What the thread needs to serve one worker. */
export interface ThreadData {
  /** Carries FromThread and ToThread. */
  port: MessagePort;
  settings: Settings;
  subscription: Subscription;
  hasTokenFunction: boolean;
  hosts: SharedArrayBuffer;
  slots: SharedArrayBuffer;
}

export interface Delivery {
  slot: number;
  message: Message;
}

export type FromThread =
  | { type: "jobs"; deliveries: Delivery[]; maxAttempts: number }
  | { type: "lost"; slot: number }
  | { type: "warning"; message: string; fields: LogFields }
  | { type: "refused"; id: string; code: string }
  | { type: "needToken" }
  | { type: "failed"; error: ErrorFields }
  | { type: "crashed"; reason: string }
  | { type: "stopped" };

/** The fields of a message with which the thread can settle it. */
export type Receipt = Pick<Message, "partition" | "address" | "receipt">;

/**
 * The worker sends exactly one "done" for each delivery. The thread uses the slot again only after that message. A
 * settle with unlessStopped is an ordinary failure, which a stop may have caused. "succeeded" follows the "done" of a
 * stuck handler that has returned normally. "drained" follows "stop" when the worker waits for no more handlers.
 */
export type ToThread =
  | { type: "done"; slot: number; settle: Settle; unlessStopped: boolean }
  | { type: "succeeded"; message: Receipt }
  | { type: "drained" }
  | { type: "token"; token: string }
  | { type: "tokenFailed"; reason: string }
  | { type: "stop" };

const WAITING = 0n;
const WITHDRAWN = -1n;

/**
 * One shared word for each job that may run at once. The word is WAITING, WITHDRAWN, or the deadline of a job that has
 * started. The thread can thus take back a job that has not started, even while a handler blocks the event loop.
 */
export class Slots {
  readonly #words: BigInt64Array;

  static allocate(count: number): SharedArrayBuffer {
    return new SharedArrayBuffer(count * BigInt64Array.BYTES_PER_ELEMENT);
  }

  constructor(memory: SharedArrayBuffer) {
    this.#words = new BigInt64Array(memory);
  }

  offer(slot: number): void {
    Atomics.store(this.#words, slot, WAITING);
  }

  /** Returns false if the thread has withdrawn the job. */
  start(slot: number, timeoutMs: number): boolean {
    const deadline = BigInt(Math.min(Math.ceil(now() + timeoutMs), Number.MAX_SAFE_INTEGER));
    return Atomics.compareExchange(this.#words, slot, WAITING, deadline) === WAITING;
  }

  /** Returns false if the job has started. */
  withdraw(slot: number): boolean {
    return Atomics.compareExchange(this.#words, slot, WAITING, WITHDRAWN) === WAITING;
  }

  /** Withdraws a job or, if the job has started, moves its deadline into the past. */
  revoke(slot: number): void {
    if (!this.withdraw(slot) && Atomics.load(this.#words, slot) > WAITING) Atomics.store(this.#words, slot, 1n);
  }

  /** Returns the time since the job's deadline, which is negative before the deadline and before the start. */
  overdueMs(slot: number): number {
    const word = Atomics.load(this.#words, slot);
    return word > WAITING ? now() - Number(word) : -Infinity;
  }
}

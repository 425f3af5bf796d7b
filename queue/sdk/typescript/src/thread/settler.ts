import { setImmediate } from "node:timers/promises";
import { TierQError } from "../errors.js";
import { retryPauseMs } from "../retries.js";
import { Semaphore } from "../semaphore.js";
import { now, pause } from "../time.js";
import { MAX_RECEIPTS, type Settle } from "../wire.js";
import { type Group, shouldRepeat } from "./group.js";

const GIVE_UP_MS = 15 * 60_000;
/** A call has one error's text, so each of many different failures needs its own call and connection. */
const MAX_FAILURE_CALLS = 32;

export interface Pending {
  /** The receipt changes if the message is delivered again in the meantime. */
  lease: { readonly job: string; readonly receipt: string };
  settle: Settle;
  /** Called after the first try, whatever its result. */
  onTried?: () => void;
  /** Called when no further try will follow. */
  onEnded: () => void;
}

interface Entry extends Pending {
  since: number;
  tries: number;
  refusal?: TierQError;
}

/** Sends settles until they are answered. Equal settles that arrive during a call share the next call. */
export class Settler {
  readonly #group: Group;
  readonly #open = new Set<Entry>();
  readonly #queues = new Map<string, Entry[]>();
  readonly #failureCalls = new Semaphore(MAX_FAILURE_CALLS);

  constructor(group: Group) {
    this.#group = group;
  }

  get size(): number {
    return this.#open.size;
  }

  /** Counts the unanswered settles that were added after a time. */
  countSince(time: number): number {
    let older = 0;
    for (const entry of this.#open) {
      if (entry.since > time) break;
      older++;
    }
    return this.#open.size - older;
  }

  add(pending: Pending): void {
    const entry = { since: now(), tries: 0, ...pending };
    this.#open.add(entry);
    this.#enqueue(entry);
  }

  #enqueue(entry: Entry): void {
    // Repeats have their own queue, so a partition that is down does not delay the settles of the others.
    const name = `${entry.tries > 0} ${JSON.stringify(entry.settle)}`;
    const queue = this.#queues.get(name);
    if (queue) queue.push(entry);
    else void this.#flush(name, [entry]);
  }

  async #flush(name: string, queue: Entry[]): Promise<void> {
    this.#queues.set(name, queue);
    for (let first = queue[0]; first; first = queue[0]) {
      await (first.tries > 0 ? pause(retryPauseMs(first.tries, first.refusal)) : setImmediate());
      const turns = "detail" in first.settle ? this.#failureCalls : undefined;
      await turns?.acquire(Infinity);
      await this.#try(first.settle, queue.splice(0, MAX_RECEIPTS));
      turns?.release();
    }
    this.#queues.delete(name);
  }

  async #try(settle: Settle, entries: Entry[]): Promise<void> {
    const receipts = entries.map((entry) => entry.lease.receipt);
    const results = await this.#group.settle(settle, receipts);
    for (const [i, entry] of entries.entries()) {
      const result = results[i];
      if (++entry.tries === 1) entry.onTried?.();
      if (result instanceof TierQError) this.#refused(entry, result, entry.lease.receipt !== receipts[i]);
      else this.#end(entry);
    }
  }

  #refused(entry: Entry, error: TierQError, hasNewReceipt: boolean): void {
    const fields = { job: entry.lease.job, call: entry.settle.method, error: error.message };
    if ((hasNewReceipt || shouldRepeat(error)) && now() - entry.since < GIVE_UP_MS) {
      if (entry.tries > 2) this.#group.warn("cannot settle jobs, and keeps trying", fields);
      entry.refusal = error;
      this.#enqueue(entry);
    } else {
      this.#group.warn("a settle has failed, so its job may run again", fields);
      this.#group.post({ type: "refused", id: entry.lease.job, code: error.code });
      this.#end(entry);
    }
  }

  #end(entry: Entry): void {
    this.#open.delete(entry);
    entry.onEnded();
  }
}

import { expected, unavailable } from "../errors.js";
import { GIVE_BACK } from "../outcomes.js";
import { Retries } from "../retries.js";
import { now } from "../time.js";
import { MAX_RECEIPTS, type Message, type ReceiveRequest, type ReceiveResponse } from "../wire.js";
import type { Group } from "./group.js";
import type { Leases } from "./leases.js";

/** A stop waits for the poll, because the jobs of an aborted receive could each lose an attempt. */
const POLL_MS = 2000;
/** A healthy host can wait 2 s beyond the poll for a silent home. */
const SILENT_AFTER_MS = POLL_MS + 3000;
const RECEIVE_LIMIT_MS = 60_000;
/** How long a receive waits for more free slots, so that quick jobs come in batches. */
const LINGER_MS = 2;
/** The time for the last settles, if the handlers have used up the drain time. */
const LAST_SETTLES_MS = 3000;

/** Receives jobs for the free slots until the worker stops, and then leaves the group. */
export class Receiver {
  readonly #group: Group;
  readonly #leases: Leases;
  readonly #stop = new AbortController();
  #drainEnd = Infinity;
  #drained = false;
  #warned = false;

  constructor(group: Group, leases: Leases) {
    this.#group = group;
    this.#leases = leases;
  }

  stop(): void {
    this.#drainEnd = Math.min(this.#drainEnd, now() + this.#group.subscription.drainMs);
    this.#stop.abort();
    this.#leases.stop();
  }

  drained(): void {
    this.#drained = true;
    this.#leases.changed.notify();
  }

  async run(): Promise<void> {
    try {
      while (!this.#stopping) await this.#fill();
    } catch (error) {
      const fields = { ...expected(error) };
      if (!this.#stopping) this.#group.post({ type: "failed", error: fields });
      this.stop();
    }
    const leases = this.#leases;
    await leases.changed.until(() => this.#drained && leases.running === 0);
    if (await leases.changed.until(() => leases.unsettled === 0, Math.max(this.#drainEnd - now(), LAST_SETTLES_MS))) {
      await this.#group.leave();
    } else {
      this.#group.warn("the worker has stopped with unsettled jobs, which may run again", { jobs: leases.unsettled });
    }
  }

  get #stopping(): boolean {
    return this.#stop.signal.aborted;
  }

  /** Makes one successful receive, unless the worker stops. Throws an error that waiting cannot mend. */
  async #fill(): Promise<void> {
    const retries = new Retries(this.#group.transport, Infinity, this.#stop.signal);
    while (await this.#awaitRoom()) {
      try {
        return this.#take(await this.#receive());
      } catch (thrown) {
        const error = expected(thrown);
        await retries.after(error);
        // A group at its limit of jobs in flight works as configured.
        if (error.code === "CONSUMER_LIMIT" && !error.retryAfterMs) return;
        this.#group.warn("cannot receive jobs, and keeps trying", { error: error.message });
      }
    }
  }

  /** Returns false if the worker stops. */
  async #awaitRoom(): Promise<boolean> {
    const leases = this.#leases;
    do {
      // Room can also appear without a notification, as settles grow old.
      await leases.changed.until(() => this.#stopping || leases.room > 0, 1000);
      await leases.changed.until(() => leases.running === 0, LINGER_MS);
    } while (!this.#stopping && leases.room === 0);
    return !this.#stopping;
  }

  #take({ messages = [], maxAttempts, warning }: ReceiveResponse): void {
    if (warning && !this.#warned) this.#group.warn("the host has a warning", { warning });
    this.#warned ||= Boolean(warning);
    if (this.#stopping) this.#giveBack(messages.filter((message) => !this.#leases.adopt(message)));
    else this.#leases.deliver(messages, maxAttempts || Infinity);
  }

  /** Gives up on a silent host, but leaves the request open. A late answer's leases may be over, so they go back. */
  #receive(): Promise<ReceiveResponse> {
    const { transport, closed: signal } = this.#group;
    const addr = transport.hosts.current;
    return new Promise((resolve, reject) => {
      let late = false;
      const timer = setTimeout(() => {
        late = true;
        transport.hosts.failed(addr, "silent");
        transport.connections.closeIdle(addr);
        reject(unavailable(`${addr.label}: no answer within ${SILENT_AFTER_MS} ms`, "maybe"));
      }, SILENT_AFTER_MS);
      const options = { addr, limitMs: RECEIVE_LIMIT_MS, signal, onData: () => late || timer.refresh() };
      transport
        .send<ReceiveResponse>("GroupService/Receive", this.#request(), options)
        .then((answer) => (late ? this.#giveBack(answer.messages ?? []) : resolve(answer)), reject)
        .finally(() => clearTimeout(timer));
    });
  }

  #request(): ReceiveRequest {
    const { queue, group, consumer, leaseMs } = this.#group.subscription;
    const maxMessages = Math.min(this.#leases.room, MAX_RECEIPTS);
    return { queue, group, consumer, leaseMs, maxMessages, waitMs: POLL_MS, forward: true, onePerKey: true };
  }

  #giveBack(messages: Message[]): void {
    for (const message of messages) this.#leases.settleUnheld(message, GIVE_BACK);
  }
}

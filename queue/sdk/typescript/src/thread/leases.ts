import { TierQError } from "../errors.js";
import { type Delivery, type Receipt, type Slots, STUCK_AFTER_MS } from "../link.js";
import { GIVE_BACK } from "../outcomes.js";
import { Condition, now } from "../time.js";
import { MAX_RECEIPTS, type Message, type Settle } from "../wire.js";
import { type Group, shouldRepeat } from "./group.js";
import { Settler } from "./settler.js";

const MIN_EXTEND_GAP_MS = 50;
const EXTEND_RETRY_MS = 200;
/** Older settles do not hold back receives, because one partition that is down must not stop the others. */
const RECENT_SETTLE_MS = 10_000;
/** A signal to the process group also ends a handler's children, so the handler can fail just before the stop. */
const STOP_LAG_MS = 250;

interface Lease {
  job: string;
  /** Tells the message from its redrive, and from a message at the same address of a recreated queue. */
  identity: string;
  receipt: string;
  slot: number;
  receivedAt: number;
  extending?: boolean;
  /** Only a held lease is extended. A dropped lease is lost or past its time limit, but its handler has not ended. */
  state: "held" | "dropped" | "acking" | "returning";
}

/** Keeps each lease from its delivery until its settle is answered. */
export class Leases {
  /** Notified when a slot becomes free or a settle ends. */
  readonly changed = new Condition();
  readonly #group: Group;
  readonly #slots: Slots;
  readonly #settler: Settler;
  readonly #free: number[];
  readonly #bySlot = new Map<number, Lease>();
  readonly #byIdentity = new Map<string, Lease>();
  /** Jobs whose nack waits for STOP_LAG_MS. They have no slot, so failing jobs do not slow the worker down. */
  readonly #failed = new Map<Lease, NodeJS.Timeout>();
  #stopping = false;
  #extendAt = Infinity;
  #extendTimer: NodeJS.Timeout | undefined;

  constructor(group: Group, slots: Slots) {
    this.#group = group;
    this.#slots = slots;
    this.#settler = new Settler(group);
    this.#free = Array.from({ length: group.subscription.concurrency }, (_, slot) => slot);
  }

  /** How many jobs may be received now. */
  get room(): number {
    const behind = this.#settler.countSince(now() - RECENT_SETTLE_MS) > 2 * this.#group.subscription.concurrency;
    return behind ? 0 : this.#free.length;
  }

  get running(): number {
    return this.#bySlot.size;
  }

  get unsettled(): number {
    return this.#settler.size;
  }

  /** Hands messages to the worker. maxAttempts is the group's limit, or Infinity. */
  deliver(messages: Message[], maxAttempts: number): void {
    const deliveries: Delivery[] = [];
    for (const message of messages) {
      this.#group.leaseMs = Number(message.leaseMs ?? this.#group.leaseMs);
      if (this.adopt(message)) continue;
      const slot = this.#free.pop();
      if (slot === undefined) this.settleUnheld(message, GIVE_BACK);
      else deliveries.push(this.#hold(slot, message));
    }
    if (deliveries.length > 0) this.#group.post({ type: "jobs", deliveries, maxAttempts });
    if (messages.length > 0) this.#extendWithin(this.#group.leaseMs / 3);
  }

  /** Gives the new receipt to a job that runs or has finished here, which happens after a crash of the group's home. */
  adopt(message: Message): boolean {
    const lease = this.#byIdentity.get(identityOf(message));
    if (!lease) return false;
    if (lease.state === "acking" || (lease.state === "held" && this.#slots.overdueMs(lease.slot) < 0)) {
      lease.receipt = message.receipt;
      return true;
    }
    if (this.#bySlot.get(lease.slot) === lease) this.#lose(lease, "the job was delivered again");
    return false;
  }

  /** Settles a message that has no slot. */
  settleUnheld(message: Receipt, settle: Settle): void {
    const lease = { job: this.#jobOf(message), receipt: message.receipt };
    this.#settler.add({ lease, settle, onEnded: () => this.changed.notify() });
  }

  stop(): void {
    this.#stopping = true;
    for (const [lease, timer] of this.#failed) {
      clearTimeout(timer);
      this.#group.warn("a job has failed just before the stop, and uses no attempt", { job: lease.job });
      this.#settle(lease, GIVE_BACK);
    }
    this.#failed.clear();
    this.changed.notify();
  }

  /** Takes a job's result. An ack frees the slot at once. A hold must be in force before the slot is filled again. */
  done(slot: number, settle: Settle, unlessStopped: boolean): void {
    const lease = this.#bySlot.get(slot) as Lease;
    const free = () => {
      this.#free.push(slot);
      this.changed.notify();
    };
    this.#bySlot.delete(slot);
    if (lease.state === "returning") {
      free();
    } else if (settle.method === "Ack") {
      this.#settle(lease, settle);
      free();
    } else if (unlessStopped && !this.#stopping) {
      this.#settleUnlessStopped(lease, settle);
      free();
    } else {
      if (settle.method === "Release" && settle.reason) {
        this.#group.warn("no handler can start a job, so it is given back", { job: lease.job, error: settle.reason });
      }
      this.#settle(lease, unlessStopped ? GIVE_BACK : settle, free);
      this.changed.notify();
    }
  }

  #settleUnlessStopped(lease: Lease, settle: Settle): void {
    const send = () => {
      this.#failed.delete(lease);
      this.#settle(lease, settle);
    };
    lease.state = "returning";
    this.#failed.set(lease, setTimeout(send, STOP_LAG_MS));
  }

  #jobOf(message: Receipt): string {
    return `${this.#group.subscription.queue}/${message.partition ?? 0}/${message.address}`;
  }

  #hold(slot: number, message: Message): Delivery {
    const [job, identity] = [this.#jobOf(message), identityOf(message)];
    const lease: Lease = { job, identity, receipt: message.receipt, slot, receivedAt: now(), state: "held" };
    this.#bySlot.set(slot, lease);
    this.#byIdentity.set(identity, lease);
    this.#slots.offer(slot);
    return { slot, message };
  }

  #settle(lease: Lease, settle: Settle, onTried?: () => void): void {
    lease.state = settle.method === "Ack" ? "acking" : "returning";
    const onEnded = () => {
      if (this.#byIdentity.get(lease.identity) === lease) this.#byIdentity.delete(lease.identity);
      this.changed.notify();
    };
    this.#settler.add({ lease, settle, onTried, onEnded });
  }

  #lose(lease: Lease, error: string): void {
    if (lease.state === "returning") return;
    lease.state = "dropped";
    this.#slots.revoke(lease.slot);
    this.#group.post({ type: "lost", slot: lease.slot });
    this.#group.post({ type: "warning", message: "a job has lost its lease", fields: { job: lease.job, error } });
  }

  #extendWithin(ms: number): void {
    const waitMs = Math.max(Math.floor(ms), MIN_EXTEND_GAP_MS);
    if (now() + waitMs >= this.#extendAt) return;
    this.#extendAt = now() + waitMs;
    clearTimeout(this.#extendTimer);
    this.#extendTimer = setTimeout(() => this.#extendAll(), waitMs);
  }

  #extendAll(): void {
    this.#extendAt = Infinity;
    const held = () => [...this.#bySlot.values()].filter((lease) => lease.state === "held");
    for (const lease of held()) this.#checkProgress(lease);
    const due = held().filter((lease) => !lease.extending);
    while (due.length > 0) void this.#extend(due.splice(0, MAX_RECEIPTS));
  }

  /** Lets other workers have the jobs of an event loop that stays blocked. */
  #checkProgress(lease: Lease): void {
    if (this.#slots.overdueMs(lease.slot) > STUCK_AFTER_MS) {
      lease.state = "dropped";
    } else if (now() - lease.receivedAt > this.#group.leaseMs && this.#slots.withdraw(lease.slot)) {
      this.#group.warn("a job could not start within a lease, and is given back", { job: lease.job });
      this.#settle(lease, GIVE_BACK);
    }
  }

  async #extend(leases: Lease[]): Promise<void> {
    const { leaseMs } = this.#group; // Always sent, because an older host ends a lease that is extended without it.
    const receipts = leases.map((lease) => lease.receipt);
    const sentAt = now();
    for (const lease of leases) lease.extending = true;
    const results = await this.#group.settle({ method: "Extend", leaseMs }, receipts);
    for (const [i, lease] of leases.entries()) {
      const result = results[i];
      lease.extending = false;
      if (lease.state !== "held") continue;
      if (!(result instanceof TierQError)) {
        this.#extendWithin(sentAt + Number(result?.leaseMs ?? leaseMs) / 3 - now());
      } else if (shouldRepeat(result) || lease.receipt !== receipts[i]) {
        this.#group.warn("cannot extend leases, and keeps trying", { error: result.message });
        this.#extendWithin(sentAt + EXTEND_RETRY_MS - now());
      } else if (result.code === "INVALID_ARGUMENT") {
        // The lease would pass 12 h. It is good until its present end, which can be hours away.
        this.#group.warn("a lease cannot be extended, and will run out", { job: lease.job, error: result.message });
        this.#extendWithin(leaseMs / 3);
      } else {
        this.#lose(lease, result.message);
      }
    }
  }
}

function identityOf(message: Message): string {
  return `${message.partition}/${message.address}/${message.publishedUnixMs}/${message.round}`;
}

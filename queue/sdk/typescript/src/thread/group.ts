import { expected, isTransient, refusal, TierQError } from "../errors.js";
import { type FromThread, WARNING_GAP_MS } from "../link.js";
import type { LogFields } from "../logger.js";
import { now } from "../time.js";
import type { Transport } from "../transport.js";
import type { Receipts, ReleaseRequest, Settle, SettleResponse, SettleResult } from "../wire.js";
import type { Subscription } from "../work-options.js";

const LEAVE_LIMIT_MS = 1000;

/** Reports whether a settle or an extend should be tried again. SKIPPED means that another one is under way. */
export function shouldRepeat(error: TierQError): boolean {
  if (error.code === "UNKNOWN_DELIVERY" || error.code === "STALE_OWNER") return false;
  return isTransient(error) || error.effect === "maybe" || error.status === 401 || error.code === "SKIPPED";
}

/** The thread's access to the consumer group and to the worker. Concurrent calls never share a connection. */
export class Group {
  readonly subscription: Subscription;
  readonly transport: Transport;
  readonly post: (message: FromThread) => void;
  /** Aborts when the worker has ended. Every call then fails at once. */
  readonly closed: AbortSignal;
  /** The lease of the latest delivery, which follows changes of the group's options. */
  leaseMs = 30_000;
  readonly #quietUntil = new Map<string, number>();

  constructor(
    subscription: Subscription,
    transport: Transport,
    post: (message: FromThread) => void,
    closed: AbortSignal,
  ) {
    this.subscription = subscription;
    this.transport = transport;
    this.post = post;
    this.closed = closed;
  }

  /** Makes one try, short enough to leave time for another host within the lease. Each receipt gets a result. */
  async settle({ method, ...fields }: Settle, receipts: string[]): Promise<(SettleResult | TierQError)[]> {
    const { queue, group, worker } = this.subscription;
    const signed = "reason" in fields ? { ...fields, worker } : fields;
    const request: Receipts = { queue, group, receipts, forward: true, acrossHomes: true, ...signed };
    const limitMs = Math.min(Math.max(this.leaseMs / 5, 1000), 5000);
    const options = { addr: this.transport.hosts.current, limitMs, signal: this.closed, results: receipts.length };
    try {
      const answer = await this.transport.send<SettleResponse>(`GroupService/${method}`, request, options);
      const warning = answer.results.find((result) => result.warning)?.warning;
      if (warning) this.warn(`the host has adjusted a call of ${method}`, { warning });
      const results = answer.results.map((result) => (result.code ? refusal(result) : result));
      if (results.some((result) => result instanceof TierQError && isTransient(result) && shouldRepeat(result))) {
        this.transport.hosts.failed(options.addr, "refused");
      }
      return results;
    } catch (error) {
      return receipts.map(() => expected(error));
    }
  }

  /** Lets the next single active consumer take over at once. After a failure, that consumer waits 10 s. */
  async leave(): Promise<void> {
    const { queue, group, consumer } = this.subscription;
    const request: Partial<ReleaseRequest> = { queue, group, leaving: consumer, forward: true };
    const send = () =>
      this.transport.send("GroupService/Release", request, { limitMs: LEAVE_LIMIT_MS, signal: this.closed });
    await send().catch(send).catch(expected);
  }

  /** Logs a message at most every 10 s, so that an outage does not flood the log. Variable text goes in the fields. */
  warn(message: string, fields: LogFields): void {
    if (now() < (this.#quietUntil.get(message) ?? 0)) return;
    this.#quietUntil.set(message, now() + WARNING_GAP_MS);
    this.post({ type: "warning", message, fields });
  }
}

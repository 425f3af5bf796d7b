import { amend, cancelled, expected, type TierQError, unavailable } from "./errors.js";
import type { Log } from "./logger.js";
import { call } from "./retries.js";
import { Semaphore } from "./semaphore.js";
import type { Declaration } from "./specs.js";
import { now } from "./time.js";
import type { Transport } from "./transport.js";
import type { EnsureQueueResponse } from "./wire.js";

/** The time for one try of a worker, which has no deadline. */
const TRY_LIMIT_MS = 10_000;

export interface DeclareLimits {
  /** A time of now(), or Infinity. */
  deadline: number;
  signal?: AbortSignal;
  log: Log;
  onRetry?(error: TierQError): void;
}

/** Sends a client's declarations, and keeps the lazy ones. */
export class Declarations {
  readonly #transport: Transport;
  /** In their order. A later declaration of the same thing takes the place of the earlier one. */
  readonly #lazy = new Map<string, Declaration>();
  readonly #turn = new Semaphore(1);
  /** The declarations of the latest successful round. Each round makes a new list. */
  #applied: Declaration[] = [];

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  keep(declaration: Declaration): void {
    this.#lazy.set(keyOf(declaration), declaration);
  }

  hasLazyQueue(queue: string): boolean {
    return this.#lazy.has(keyOf({ method: "EnsureQueue", queue, name: queue }));
  }

  /** Applies the lazy declarations. Callers that wait meanwhile share the round if it succeeds. */
  async applyLazy(limits: DeclareLimits): Promise<void> {
    const [wanted, before] = [[...this.#lazy.values()], this.#applied];
    if (wanted.length === 0) return;
    if (!(await this.#turn.acquire(limits.deadline - now(), limits.signal))) {
      if (limits.signal?.aborted) throw cancelled(limits.signal, "none");
      throw unavailable("the time has run out while the client declares its queues: check the hosts", "none");
    }
    try {
      if (this.#applied !== before && wanted.every((one) => this.#applied.includes(one))) return;
      for (const declaration of wanted) await this.apply(declaration, limits);
      this.#applied = wanted;
    } finally {
      this.#turn.release();
    }
  }

  async apply({ method, queue, name, request }: Declaration, limits: DeclareLimits): Promise<void> {
    const { deadline, signal, log, onRetry } = limits;
    const what = method === "EnsureQueue" ? `ensureQueue(${queue})` : `e${method.slice(1)}(${queue}, ${name})`;
    const tryMs = deadline === Infinity ? TRY_LIMIT_MS : undefined;
    const callLimits = { timeoutMs: Math.max(deadline - now(), 1), tryMs, signal, idempotent: true, onRetry };
    try {
      const answer = await call<EnsureQueueResponse>(this.#transport, `DeclareService/${method}`, request, callLimits);
      for (const warning of answer.warnings ?? []) log("warn", "a declaration has a warning", { call: what, warning });
    } catch (thrown) {
      const error = expected(thrown);
      throw amend(error, { text: `${what}: ${error.text}` }); // A lazy declaration fails far from its call.
    }
  }
}

function keyOf({ method, queue, name }: Omit<Declaration, "request">): string {
  return `${method}/${queue}/${name}`;
}

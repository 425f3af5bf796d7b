import { amend, cancelled, expected, isTransient, type TierQError } from "./errors.js";
import { backoffMs, now, pause } from "./time.js";
import type { Transport } from "./transport.js";

/** A host may not have heard of a new token yet, so one refusal proves nothing. */
const TOKEN_TRIES_PER_HOST = 5;
/** A shorter try would only replace a useful error by a timeout with an unknown outcome. */
const MIN_TRY_MS = 250;
/** A full queue refuses only after a commit, so its last try gets a quarter of the call's time, up to this. */
const AMPLE_TRY_MS = 1000;
const MAX_PAUSE_MS = 5000;

/** Returns the pause after a number of failures in a row. It grows, and is at least what the host has asked for. */
export function retryPauseMs(failures: number, error?: TierQError): number {
  const askedMs = Math.min(error?.retryAfterMs ?? 0, MAX_PAUSE_MS) * (1 + Math.random() / 4);
  return Math.max(backoffMs(failures), askedMs);
}

/** Decides whether and when one call is tried again. */
export class Retries {
  readonly signal: AbortSignal | undefined;
  readonly #transport: Transport;
  readonly #deadline: number;
  readonly #ampleMs: number;
  #failures = 0;
  #tokenFailures = 0;
  #tlsFailures = 0;
  #refusal: TierQError | undefined;

  constructor(transport: Transport, timeoutMs: number, signal?: AbortSignal) {
    this.signal = signal;
    this.#transport = transport;
    this.#deadline = now() + timeoutMs;
    this.#ampleMs = Math.min(Math.max(timeoutMs / 4, MIN_TRY_MS), AMPLE_TRY_MS);
  }

  get leftMs(): number {
    return Math.max(this.#deadline - now(), 1);
  }

  /** How long the next try can wait. */
  get spareMs(): number {
    return Math.max(this.leftMs - MIN_TRY_MS, 0);
  }

  /** Returns the error. A timeout or a broken connection gets the last refusal added to its text. */
  explain(error: TierQError): TierQError {
    if (!this.#refusal || givesReason(error)) return error;
    return amend(error, { text: `${error.text}; the last answer was: ${this.#refusal.code}: ${this.#refusal.text}` });
  }

  /** Waits until the next try is due. Throws the error if there is to be no further try. */
  async after(error: TierQError): Promise<void> {
    if (givesReason(error)) this.#refusal = error;
    const pauseMs = retryPauseMs(++this.#failures, error);
    const spareMs = error.code === "QUEUE_FULL" ? this.leftMs - this.#ampleMs : this.spareMs;
    if (!this.#mayPass(error) || pauseMs > spareMs) throw this.explain(error);
    await pause(pauseMs, this.signal);
    if (this.signal?.aborted) throw cancelled(this.signal, error.effect);
  }

  /** Wrong settings fail quickly. Settings that have worked before are expected to be renewed. */
  #mayPass(error: TierQError): boolean {
    const { tokens, hosts } = this.#transport;
    if (error.code === "TLS_FAILED") return tokens.accepted || ++this.#tlsFailures < hosts.count;
    if (error.status !== 401) return isTransient(error);
    if (error.code === "TOKEN_EXPIRED") return tokens.renewable;
    if (tokens.renewable && tokens.accepted) return true;
    return (tokens.renewable || isTransient(error)) && ++this.#tokenFailures < TOKEN_TRIES_PER_HOST * hosts.count;
  }
}

/** Reports whether the error says more than that the time has run out or the connection has failed. */
function givesReason({ code, status }: TierQError): boolean {
  return code === "UNAVAILABLE" ? status !== undefined : code !== "DEADLINE_EXCEEDED" && code !== "QUORUM_LOST";
}

export interface CallLimits {
  timeoutMs: number;
  signal?: AbortSignal;
  idempotent: boolean;
  /** The time for one try of an idempotent call. Defaults to a third of timeoutMs. */
  tryMs?: number;
  /** Called before each further try. */
  onRetry?(error: TierQError): void;
}

/** Makes a call with retries. Only an idempotent call is repeated after an unknown outcome. */
export async function call<T>(transport: Transport, method: string, request: object, limits: CallLimits): Promise<T> {
  const { timeoutMs, signal, idempotent, tryMs = timeoutMs / 3 } = limits;
  const retries = new Retries(transport, timeoutMs, signal);
  let inDoubt = false;
  try {
    for (;;) {
      const limitMs = Math.min(retries.leftMs, idempotent ? tryMs : Infinity);
      try {
        return await transport.send<T>(method, request, { limitMs, signal, newConnection: !idempotent });
      } catch (thrown) {
        const error = expected(thrown);
        inDoubt ||= error.effect === "maybe";
        // After "ask-again", the caller must change the request, unless only the host was not ready.
        const hostBound = error.code === "NOT_REPLICA" || error.code === "STALE_LEADER_EPOCH";
        if ((error.class === "ask-again" && !hostBound) || (error.effect !== "none" && !idempotent)) {
          throw retries.explain(error);
        }
        await retries.after(error);
        limits.onRetry?.(error);
      }
    }
  } catch (error) {
    throw inDoubt ? amend(expected(error), { effect: "maybe" }) : error;
  }
}

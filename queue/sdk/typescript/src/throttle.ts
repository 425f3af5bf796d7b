import { cancelled, type TierQError } from "./errors.js";
import { type Retries, retryPauseMs } from "./retries.js";
import { Semaphore } from "./semaphore.js";
import { now, pause } from "./time.js";

type Send = () => Promise<TierQError | undefined>;

/** The requests that wait for one queue. They share one backoff, which the holder of the turn updates. */
interface Line {
  turn: Semaphore;
  refusal: TierQError;
  refusals: number;
  readyAt: number;
}

/** After BACKPRESSURE, a client publishes to that queue one request at a time, until a request succeeds. */
export class Throttle {
  readonly #lines = new Map<string, Line>();

  /** Calls send in its turn, and returns its error. Throws the queue's last refusal if the time runs out first. */
  async run(queue: string, retries: Retries, send: Send): Promise<TierQError | undefined> {
    for (let line = this.#lines.get(queue); line; line = this.#lines.get(queue)) {
      if (!(await line.turn.acquire(retries.spareMs, retries.signal))) throw giveUp(line, retries);
      try {
        if (this.#lines.get(queue) === line) return await this.#runAlone(queue, line, retries, send);
      } finally {
        line.turn.release();
      }
    }
    const error = await send();
    if (error?.code === "BACKPRESSURE" && !this.#lines.has(queue)) {
      this.#lines.set(queue, { turn: new Semaphore(1), ...refused(1, error) });
    }
    return error;
  }

  async #runAlone(queue: string, line: Line, retries: Retries, send: Send): Promise<TierQError | undefined> {
    const pauseMs = line.readyAt - now();
    if (pauseMs > retries.spareMs) throw line.refusal;
    if (pauseMs > 0) await pause(pauseMs, retries.signal);
    const error = await send();
    if (!error) this.#lines.delete(queue);
    else if (error.code === "BACKPRESSURE") Object.assign(line, refused(line.refusals + 1, error));
    return error;
  }
}

function refused(refusals: number, refusal: TierQError): Omit<Line, "turn"> {
  return { refusal, refusals, readyAt: now() + retryPauseMs(refusals, refusal) };
}

function giveUp(line: Line, { signal }: Retries): TierQError {
  return signal?.aborted ? cancelled(signal, "none") : line.refusal;
}

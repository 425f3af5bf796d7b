import { within } from "./time.js";

/** Limits how many tasks run at once. Tasks start in the order of their arrival. */
export class Semaphore {
  readonly #waiters = new Set<() => void>();
  #free: number;

  constructor(size: number) {
    this.#free = size;
  }

  /** Returns false if the time has passed or the signal has aborted. After true, the caller must call release. */
  async acquire(ms: number, signal?: AbortSignal): Promise<boolean> {
    if (this.#free > 0) {
      this.#free--;
      return true;
    }
    let waiter = () => {};
    const turn = new Promise<void>((resolve) => {
      waiter = resolve;
    });
    this.#waiters.add(waiter);
    await within(turn, ms, signal);
    return !this.#waiters.delete(waiter);
  }

  release(): void {
    const [next] = this.#waiters;
    if (next) {
      this.#waiters.delete(next);
      next();
    } else {
      this.#free++;
    }
  }
}

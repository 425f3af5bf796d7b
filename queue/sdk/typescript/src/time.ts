export const HOUR_MS = 3_600_000;
export const MAX_LEASE_MS = 12 * HOUR_MS;
export const YEAR_MS = 365 * 24 * HOUR_MS;

/** Returns milliseconds on a monotonic clock that all threads share. */
export function now(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}

/** Returns the pause after a number of failures in a row: from 50 ms to 1 s, less some jitter. */
export function backoffMs(failures: number): number {
  return Math.min(25 * 2 ** failures, 1000) * (0.5 + Math.random() / 2);
}

const abortListeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Adds a listener, and returns its removal. Calls share one real listener, because Node warns at the eleventh. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (!signal) return () => {};
  const listeners = abortListeners.get(signal) ?? new Set();
  abortListeners.set(signal, listeners.add(listener));
  signal.addEventListener("abort", notifyAbort);
  return () => {
    listeners.delete(listener);
    if (listeners.size === 0) signal.removeEventListener("abort", notifyAbort);
  };
}

function notifyAbort(this: AbortSignal): void {
  for (const listener of abortListeners.get(this) ?? []) listener();
}

/** Waits for a promise. The result is undefined if the time passes or the signal aborts first. */
export function within<T>(promise: Promise<T>, ms: number, signal?: AbortSignal): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  let forget: () => void;
  return new Promise<T | undefined>((resolve, reject) => {
    const giveUp = () => resolve(undefined);
    promise.then(resolve, reject);
    forget = onAbort(signal, giveUp);
    if (signal?.aborted) giveUp();
    if (ms !== Infinity) timer = setTimeout(giveUp, Math.max(Math.ceil(ms), 0));
  }).finally(() => {
    clearTimeout(timer);
    forget();
  });
}

/** Waits until the time has passed or the signal aborts. */
export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
  await within(new Promise(() => {}), ms, signal);
}

/** A condition variable. The owner of some state calls notify after each change. */
export class Condition {
  readonly #waiters = new Set<() => void>();

  notify(): void {
    for (const waiter of this.#waiters) waiter();
  }

  /** Waits until holds returns true or the time has passed, and returns the last result of holds. */
  async until(holds: () => boolean, ms = Infinity): Promise<boolean> {
    if (holds()) return true;
    let waiter = () => {};
    const held = new Promise<void>((resolve) => {
      waiter = () => holds() && resolve();
    });
    this.#waiters.add(waiter);
    await within(held, ms);
    this.#waiters.delete(waiter);
    return holds();
  }
}

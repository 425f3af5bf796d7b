import type { Address } from "./settings.js";
import { now } from "./time.js";

/** A host has answered with an error, has broken or refused the connection, or has let the time limit pass. */
export type HostFailure = "refused" | "broken" | "silent";

const AVOID_MS = 5000;

/** Chooses the host to call. All calls of a client and its threads go to one host until that host fails. */
export class Hosts {
  readonly memory: SharedArrayBuffer;
  readonly #addrs: Address[];
  // A race between threads costs at most one try, so these need no lock.
  readonly #current: Float64Array;
  readonly #avoidUntil: Float64Array;

  constructor(addrs: Address[], memory = new SharedArrayBuffer(8 * (1 + addrs.length))) {
    this.memory = memory;
    this.#addrs = addrs;
    this.#current = new Float64Array(memory, 0, 1);
    this.#avoidUntil = new Float64Array(memory, 8);
  }

  get count(): number {
    return this.#addrs.length;
  }

  get current(): Address {
    return this.#addrs[this.#current[0] ?? 0] as Address;
  }

  /** Moves on to the next host. A host that answers with errors is still better than a host that was just silent. */
  failed(addr: Address, failure: HostFailure): void {
    const index = this.#addrs.indexOf(addr);
    if (failure === "silent") this.#avoidUntil[index] = now() + AVOID_MS;
    if (addr !== this.current) return;
    const others = Array.from({ length: this.count - 1 }, (_, i) => (index + 1 + i) % this.count);
    const next = others.find((other) => (this.#avoidUntil[other] ?? 0) <= now());
    this.#current[0] = next ?? (failure === "refused" ? index : (index + 1) % this.count);
  }
}

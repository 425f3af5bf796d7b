// What tierq/testing needs of a client, which may come from another copy of this package.
import { invalid } from "./errors.js";
import { read } from "./failure.js";
import type { Encoded } from "./message.js";
import type { EnqueuedMessage } from "./middleware.js";
import type { Codec } from "./payload.js";
import type { Published } from "./publish.js";

export interface Internals {
  readonly codec: Codec;
  /** While this is set, it takes the place of the hosts, and the client uses no network. */
  record?: (queue: string, given: readonly EnqueuedMessage[], encoded: Encoded[]) => Published[];
}

const INTERNALS = Symbol.for("tierq.internals");

export function attachInternals(client: object, internals: Internals): void {
  Object.defineProperty(client, INTERNALS, { value: internals });
}

export function internalsOf(client: object): Internals {
  const internals = read(client, INTERNALS);
  if (!internals) throw invalid("client: pass the TierQ client as the first argument");
  return internals as Internals;
}

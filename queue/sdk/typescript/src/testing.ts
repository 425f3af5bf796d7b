// Helpers for unit tests without a fleet. They record and call, and imitate no queue: nothing is retried or delivered.
import { checkFields, checkInteger } from "./check.js";
import type { NewJob, TierQ } from "./client.js";
import { invalid } from "./errors.js";
import { internalsOf } from "./internals.js";
import { decodeHeaders, decodeText, type Handlers } from "./job.js";
import { Slots } from "./link.js";
import { type Encoded, encodeJob, MESSAGE_OPTIONS } from "./message.js";
import type { EnqueuedMessage } from "./middleware.js";
import type { Codec } from "./payload.js";
import { Runner } from "./runner.js";
import type { JobOutcome } from "./verdict.js";
import { KIND_HEADER, type Settle } from "./wire.js";
import { readWorkOptions, type WorkOptions } from "./work-options.js";

export { testJob } from "./job.js";

/** A job or a message with the options that it was given. The payload is as a handler would get it. */
export interface Recorded extends EnqueuedMessage {
  readonly queue: string;
}

export interface Recording {
  /** What the client has enqueued or published, oldest first. */
  readonly jobs: Recorded[];
  /** Lets the client use its hosts again. */
  stop(): void;
}

/**
 * Makes a client record its enqueues, after its middleware, instead of sending them. Its declarations do nothing, the
 * workers that it starts stay idle, and its other calls fail. A new recording replaces the earlier one.
 */
export function recordJobs<Jobs extends object>(client: TierQ<Jobs>): Recording {
  const internals = internalsOf(client);
  const jobs: Recorded[] = [];
  let count = 0;
  const record = (queue: string, given: readonly EnqueuedMessage[], encoded: Encoded[]) =>
    encoded.map((message, i) => {
      jobs.push(recordOf(internals.codec, queue, given[i] ?? {}, message));
      return { id: `${queue}/0/${++count}`, partition: 0, address: `${count}`, duplicate: false };
    });
  internals.record = record;
  return {
    jobs,
    stop() {
      if (internals.record === record) internals.record = undefined;
    },
  };
}

function recordOf(codec: Codec, queue: string, given: EnqueuedMessage, { wire }: Encoded): Recorded {
  const isJob = given.body === undefined;
  const headers = { ...decodeHeaders(wire.headers), ...given.headers };
  if (isJob) delete headers[KIND_HEADER];
  return {
    queue,
    ...Object.fromEntries(Object.entries(given).filter(([name, value]) => name !== "headers" && value !== undefined)),
    ...(isJob && { payload: codec.decode(decodeText(wire.body)) }),
    ...(Object.keys(headers).length > 0 && { headers }),
  };
}

/** The options of work, of which those about the fleet have no effect, and the facts of the delivery. */
export interface RunOptions<Jobs> extends WorkOptions<Jobs> {
  /** Defaults to 1. */
  attempt?: number;
  /** The group's limit. Defaults to none. */
  maxAttempts?: number;
  lastFailure?: string;
}

/** What a worker would have reported to the hosts. */
export interface RunResult {
  readonly outcome: JobOutcome;
  /** What the handler, its validator or the middleware has thrown. */
  readonly error?: unknown;
  /** The reason that the job's history would get. */
  readonly reason?: string;
  /** The delay of a Retry, a Hold or the kind's backoff. */
  readonly delayMs?: number;
}

const SILENT = { warn() {}, error() {} };

/**
 * Runs one job as a worker of the client would: through the encoder and the decoder, and with the middleware, the
 * validator and the time limit. A failure of the job is in the result, and does not reject.
 */
export async function runJob<Jobs extends object>(
  client: TierQ<Jobs>,
  handlers: Handlers<NoInfer<Jobs>>,
  job: NewJob<NoInfer<Jobs>> | Recorded,
  options: RunOptions<NoInfer<Jobs>> = {},
): Promise<RunResult> {
  const { codec } = internalsOf(client);
  checkFields("job", job as Recorded, ["queue", "kind", "payload", ...MESSAGE_OPTIONS]);
  const { queue = "test", kind = "", payload, ...rest } = job as Partial<Recorded>;
  const { attempt = 1, maxAttempts, lastFailure, ...workOptions } = options;
  const config = readWorkOptions(queue, workOptions, handlers, codec, SILENT);
  const { wire } = encodeJob(codec, "job.", kind, payload, rest);
  if (!config.routes.has(kind)) throw invalid(`job.kind: use one of ${[...config.routes.keys()].join(", ")}`);
  checkInteger("attempt", attempt, 1, 2 ** 32 - 1);
  const limit = maxAttempts === undefined ? Infinity : checkInteger("maxAttempts", maxAttempts, 1, 2 ** 32 - 1);
  const message = { ...wire, address: "1", receipt: "", attempt, lastFailure, publishedUnixMs: `${Date.now()}` };
  return new Promise((resolve) => {
    const runner = new Runner(config, new Slots(Slots.allocate(1)), {
      done: (_slot, settle, _unlessStopped, error) => resolve(resultOf(settle, error)),
      succeeded() {},
      fail() {},
      hasKeyOrder: async () => false,
    });
    runner.runAtOnce({ slot: 0, message }, limit);
  });
}

function resultOf(settle: Settle, error: unknown): RunResult {
  if (settle.method === "Ack") return { outcome: "ack" };
  const { reason, delayMs } = settle as { reason?: string; delayMs?: number };
  const outcome = settle.method.toLowerCase() as JobOutcome;
  return { outcome, error, ...(reason !== undefined && { reason }), ...(delayMs !== undefined && { delayMs }) };
}

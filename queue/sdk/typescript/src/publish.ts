import { brand } from "./brand.js";
import type { Declarations } from "./declarations.js";
import { amend, cancelled, expected, isTransient, refusal, TierQError, unavailable } from "./errors.js";
import type { Log } from "./logger.js";
import type { Encoded } from "./message.js";
import { locate, partitionOf } from "./partitions.js";
import { ForeignAnswer } from "./proxy.js";
import { Retries } from "./retries.js";
import { Semaphore } from "./semaphore.js";
import { Throttle } from "./throttle.js";
import { now } from "./time.js";
import type { Transport } from "./transport.js";
import type { PublishRequest, PublishResponse, PublishResult } from "./wire.js";

export interface RequestOptions {
  /** How long to keep trying. Defaults to 30 s. Each request of a large batch gets this time. */
  timeoutMs?: number;
  /** Ends the call with the code CANCELLED. The error's effect says whether the call may have taken effect. */
  signal?: AbortSignal;
}

/** A message that a quorum has on disk. */
export interface Published {
  /** QUEUE/PARTITION/ADDRESS, which a handler gets as job.id. */
  id: string;
  partition: number;
  /** A 64-bit number, in decimal. */
  address: string;
  /** True if the queue already had a message with the dedup id that you gave. */
  duplicate: boolean;
}

/** Some messages of a batch have failed. The code is that of the first failure. */
export class BatchError extends TierQError {
  override name = "BatchError";
  /** One result for each message, in the order of the batch. */
  declare readonly results: readonly (Published | TierQError)[];

  constructor(results: readonly (Published | TierQError)[], first: TierQError) {
    const errors = results.filter((result) => result instanceof TierQError);
    const storedNone = errors.length === results.length && errors.every((error) => error.effect === "none");
    const count = `${errors.length} of ${results.length} messages have failed`;
    const text = `${count}, the first at index ${results.indexOf(first)}: ${first.text}`;
    super({ ...first, text, effect: storedNone ? "none" : "maybe", cause: first.cause });
    Object.defineProperty(this, "results", { value: results }); // Not enumerable, so that a logged error stays short.
  }
}
brand(BatchError, "BatchError");

/** Keeps a whole request below 1,000,000 bytes, and so below nginx's default limit. */
const MAX_BATCH_BYTES = 999_000;
const MAX_BATCH_MESSAGES = 1000;
/** Keeps a Promise.all over many publishes from using up the process's file descriptors. */
const MAX_REQUESTS = 64;
const TRY_LIMIT_MS = 5000;
/** A large request gets the time to upload at this rate. */
const SLOW_BYTES_PER_MS = 250;

interface Item {
  message: Encoded;
  /** An earlier try may have stored the message, whatever later tries say. */
  inDoubt: boolean;
  result?: Published | TierQError;
}

/** The settings that all requests of one publish share. */
interface Target {
  queue: string;
  timeoutMs: number;
  /** Covers all waiting until the next request is answered, and then starts anew. */
  deadline: number;
  signal?: AbortSignal;
  atomic: boolean;
}

export class Publisher {
  readonly #transport: Transport;
  readonly #declarations: Declarations;
  readonly #log: Log;
  readonly #requests = new Semaphore(MAX_REQUESTS);
  readonly #throttle = new Throttle();

  constructor(transport: Transport, declarations: Declarations, log: Log) {
    this.#transport = transport;
    this.#declarations = declarations;
    this.#log = log;
  }

  /** Returns a result for each message. Requests go one at a time, and none follows a request that was given up. */
  async publish(
    queue: string,
    messages: Encoded[],
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<(Published | TierQError)[]> {
    const items = messages.map((message): Item => ({ message, inDoubt: false }));
    const target = { queue, timeoutMs, deadline: now() + timeoutMs, signal, atomic: false };
    try {
      await this.#storeAll(target, items).catch(async (error) => {
        if (expected(error).code !== "UNKNOWN_QUEUE" || !this.#declarations.hasLazyQueue(queue)) throw error;
        await this.#declarations.applyLazy({ deadline: target.deadline, signal, log: this.#log });
        await this.#storeAll(
          target,
          items.filter((item) => !item.result),
        );
      });
    } catch (error) {
      for (const item of items) item.result ??= failed(item, expected(error));
    }
    return items.flatMap((item) => item.result ?? []);
  }

  async #storeAll(target: Target, items: Item[]): Promise<void> {
    const partitions = await this.#orderedPartitions(target, items);
    target.atomic = partitions !== undefined;
    for (const sequence of partitions ?? [items]) {
      for (const batch of split(sequence)) await this.#storeValid(target, batch);
    }
  }

  /**
   * A nearly full partition can refuse a message and store a smaller one behind it. If that could break key order,
   * this returns the items of each partition, which must then go in atomic requests.
   */
  async #orderedPartitions({ queue, deadline, signal }: Target, items: Item[]): Promise<Item[][] | undefined> {
    const keys = items.flatMap((item) => item.message.wire.key || []);
    if (new Set(keys).size === keys.length) return undefined;
    const { keyOrder, partitions } = await locate(this.#transport, queue, deadline - now(), signal);
    if (!keyOrder) return undefined;
    const lists = Array.from({ length: partitions }, (): Item[] => []);
    for (const item of items) {
      const { key, dedupId } = item.message.wire;
      lists[partitionOf(Buffer.from(key || dedupId, "base64"), partitions)]?.push(item);
    }
    return lists;
  }

  /** The neighbours of an invalid or too large message are refused too, so this halves a request until it is alone. */
  async #storeValid(target: Target, batch: Item[]): Promise<void> {
    await this.#store(target, batch);
    const refused = batch.filter((item) => item.result instanceof TierQError);
    if (refused.length < 2) return;
    for (const item of refused) item.result = undefined;
    await this.#storeValid(target, refused.splice(0, refused.length >> 1));
    await this.#storeValid(target, refused);
  }

  async #store(target: Target, batch: Item[]): Promise<void> {
    const retries = new Retries(this.#transport, target.deadline - now(), target.signal);
    let error: TierQError | undefined;
    for (let open = batch; open.length > 0; open = open.filter((item) => !item.result)) {
      if (error) await retries.after(error);
      error = await this.#throttle.run(target.queue, retries, async () => {
        await this.#acquireRequest(retries, error);
        return this.#try(target, open, retries).finally(() => this.#requests.release());
      });
    }
    target.deadline = now() + target.timeoutMs;
  }

  async #acquireRequest(retries: Retries, last: TierQError | undefined): Promise<void> {
    if (await this.#requests.acquire(retries.leftMs, retries.signal)) return;
    if (retries.signal?.aborted) throw cancelled(retries.signal, "none");
    if (last) throw retries.explain(last);
    throw unavailable("the time has run out behind other publishes: check the hosts, or use batches", "none");
  }

  /** Sets the results that are final, and returns the reason why other items have no result. */
  async #try({ queue, atomic }: Target, items: Item[], { leftMs, signal }: Retries): Promise<TierQError | undefined> {
    const request: PublishRequest = { queue, atomic, messages: items.map((item) => item.message.wire) };
    const bytes = items.reduce((sum, item) => sum + item.message.bytes, 0);
    const limitMs = Math.min(TRY_LIMIT_MS + bytes / SLOW_BYTES_PER_MS, leftMs);
    const options = { addr: this.#transport.hosts.current, limitMs, signal, results: items.length };
    try {
      const { results } = await this.#transport.send<PublishResponse>("QueueService/Publish", request, options);
      const cause = results.find((result) => result.code && result.name !== "ATOMIC_REFUSED");
      const answers = results.map((result) => (atomic && result.code && cause) || result);
      const error = items.map((item, i) => record(queue, item, answers[i] as PublishResult)).find(Boolean);
      if (error) this.#transport.hosts.failed(options.addr, "refused");
      return error;
    } catch (thrown) {
      const error = expected(thrown);
      for (const item of items) {
        item.inDoubt ||= error.effect !== "none";
        if (mayBeDueToOneMessage(error)) item.result = failed(item, error);
      }
      return error;
    }
  }
}

/** A host's 400 names an invalid message. A proxy's 400 is about the whole request, but its 413 is about the size. */
function mayBeDueToOneMessage(error: TierQError): boolean {
  return error.class === "permanent" && error.status === (error.cause instanceof ForeignAnswer ? 413 : 400);
}

/** Takes the host's result for an item, and returns the error if the item should be repeated. */
function record(queue: string, item: Item, result: PublishResult): TierQError | undefined {
  if (!result.code) {
    const { partition = 0, address = "0" } = result;
    const duplicate = Boolean(result.duplicate) && !item.message.randomId;
    item.result = { id: `${queue}/${partition}/${address}`, partition, address, duplicate };
    return undefined;
  }
  const error = refusal(result);
  item.inDoubt ||= error.effect !== "none";
  if (isTransient(error)) return error;
  item.result = failed(item, error);
  return undefined;
}

function failed(item: Item, error: TierQError): TierQError {
  return amend(error, { effect: item.inDoubt ? "maybe" : "none", dedupId: item.message.dedupId });
}

function* split(items: Item[]): Generator<Item[]> {
  let batch: Item[] = [];
  let bytes = 0;
  for (const item of items) {
    if (batch.length === MAX_BATCH_MESSAGES || (batch.length > 0 && bytes + item.message.bytes > MAX_BATCH_BYTES)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(item);
    bytes += item.message.bytes;
  }
  if (batch.length > 0) yield batch;
}

import type { Json } from "./payload.js";
import { type Header, KIND_HEADER, type Message } from "./wire.js";

export interface Job<Payload = unknown> {
  /** QUEUE/PARTITION/ADDRESS, which is the same in each attempt. */
  readonly id: string;
  /** Stays the same through dead-letter queues, redrives and moves, and no other job ever has it. */
  readonly idempotencyKey: string;
  readonly queue: string;
  /** The consumer group, or "$default". */
  readonly group: string;
  readonly kind: string;
  /** The decoded body. Only a validator checks its type at run time. */
  readonly payload: Payload;
  /** The JSON text, for example to read integers above 2^53 exactly. */
  readonly body: string;
  /** Counts from 1. */
  readonly attempt: number;
  /** The lower of the group's limit and the kind's, or undefined if neither is known. */
  readonly maxAttempts: number | undefined;
  /** Whether a failure of this attempt makes the job a dead letter. */
  readonly lastAttempt: boolean;
  /** How often the job has been redriven. Its attempts count from 1 again each time. */
  readonly redrives: number;
  /** Why the previous attempt failed, or "". */
  readonly lastFailure: string;
  /** The key as UTF-8, or "". */
  readonly key: string;
  /** The first value of each header, as UTF-8. */
  readonly headers: Readonly<Record<string, string>>;
  readonly priority: number;
  readonly publishedAt: Date;
  /** Aborts at the time limit, when the lease is lost, and when a stopping worker's drain time has passed. */
  readonly signal: AbortSignal;
}

/** Finishes its job by returning, and fails the job by throwing. A handler may be async. */
export type Handler<Payload = unknown> = (job: Job<Payload>) => unknown;

/** A handler for each kind that a worker runs. A payload has its JSON form, unless the handler declares its type. */
export type Handlers<Jobs> = { readonly [Kind in keyof Jobs]?: Handler<Received<Jobs[Kind]>> | Declared<Jobs[Kind]> };

/** This is Json<T>. If T is a type parameter, the compiler infers no box, and so takes the result for a T. */
type Received<T> = Boxed<T> extends infer Box ? (Box extends { json: infer Form } ? Form : T) : never;
type Boxed<T> = T extends unknown ? { json: Json<T> } : never;

/**
 * A handler that declares the type that was enqueued, as a decoder can restore it. The second signature keeps the
 * compiler from inferring anything from this type, so a handler without a declared type gets the JSON form.
 */
interface Declared<Payload> {
  (job: Job<Payload>): unknown;
  <_>(job: never): unknown;
}

/** Makes a job with which a test can call a handler. The payload passes through JSON, as a real payload does. */
export function testJob<Payload>(payload: Payload, fields: Partial<Omit<Job, "payload">> = {}): Job<Payload> {
  const job = decodeJob(
    { queue: "test", group: "" },
    { address: "1", receipt: "", publishedUnixMs: `${Date.now()}` },
    new AbortController().signal,
  );
  const body = JSON.stringify(payload);
  const lastAttempt = (fields.attempt ?? 1) >= (fields.maxAttempts ?? Infinity);
  return { ...job, kind: "test", body, payload: JSON.parse(body), lastAttempt, ...fields };
}

/** Decodes all but the payload, and cannot fail. limitOf returns the most attempts of a kind, or Infinity. */
export function decodeJob(
  { queue, group }: { queue: string; group: string },
  message: Message,
  signal: AbortSignal,
  limitOf: (kind: string) => number = () => Infinity,
): Job<undefined> {
  const headers = decodeHeaders(message.headers);
  const kind = headers[KIND_HEADER] ?? "";
  const attempt = message.attempt ?? 1;
  const limit = limitOf(kind);
  const id = `${queue}/${message.partition ?? 0}/${message.address}`;
  return {
    id,
    idempotencyKey: message.idempotencyKey ?? `${id}@${message.publishedUnixMs}`,
    queue,
    group: group || "$default",
    kind,
    payload: undefined,
    body: decodeText(message.body),
    attempt,
    maxAttempts: limit === Infinity ? undefined : limit,
    lastAttempt: attempt >= limit,
    redrives: message.round ?? 0,
    lastFailure: message.lastFailure ?? "",
    key: decodeText(message.key),
    headers,
    priority: message.priority ?? 0,
    publishedAt: new Date(Number(message.publishedUnixMs ?? 0)),
    signal,
  };
}

export function decodeHeaders(list: Header[] = []): Record<string, string> {
  const headers: Record<string, string> = Object.create(null);
  for (const { name, value } of list) headers[name] ??= decodeText(value);
  return headers;
}

export function decodeText(base64: string | undefined): string {
  return base64 ? Buffer.from(base64, "base64").toString() : "";
}

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { checkFields, checkInteger, checkKind, checkNumber, checkObject, checkText } from "./check.js";
import { invalid } from "./errors.js";
import type { Codec } from "./payload.js";
import { YEAR_MS } from "./time.js";
import { type Header, KIND_HEADER, type OutMessage } from "./wire.js";

export interface MessageOptions {
  /** Chooses the partition. In a queue with key order, the jobs of a key run one at a time. Up to 255 bytes. */
  key?: string | Uint8Array;
  /** Drops a second message with this id within the queue's dedup window. Up to 255 bytes. Defaults to a random id. */
  dedupId?: string;
  /** Hides the message for this long. */
  delayMs?: number;
  /** Hides the message until this time, instead of delayMs. */
  due?: Date;
  /** Drops the message if it is not done by then. */
  ttlMs?: number;
  /** 0 to 9. Priority 9 is delivered first. */
  priority?: number;
  /** Up to 64 headers, including a job's kind. */
  headers?: Readonly<Record<string, string | Uint8Array>>;
}

export interface Message extends MessageOptions {
  /** A string is stored as UTF-8. */
  body: string | Uint8Array;
}

export interface Encoded {
  wire: OutMessage;
  /** An upper bound on the message's size in a request. */
  bytes: number;
  dedupId: string;
  randomId: boolean;
}

export const MESSAGE_OPTIONS = ["key", "dedupId", "delayMs", "due", "ttlMs", "priority", "headers"] as const;
const MESSAGE_FIELDS = ["body", ...MESSAGE_OPTIONS] as const;
const MAX_BODY_BYTES = (16 << 20) - 1024;
const MAX_KEY_BYTES = 255;
const MAX_HEADERS = 64;
/** The most that names, numbers and punctuation add to a message, and to a header, in a request's JSON. */
const MESSAGE_OVERHEAD_BYTES = 128;
const HEADER_OVERHEAD_BYTES = 24;

/** Encodes a job. Errors put `at` before the name of a field. */
export function encodeJob(codec: Codec, at: string, kind: string, payload: unknown, options: MessageOptions): Encoded {
  const { headers = {} } = options;
  checkObject(`${at}headers`, headers);
  if (Object.hasOwn(headers, KIND_HEADER)) throw invalid(`${at}headers: "kind" names the job's kind: use another name`);
  return encode(at, {
    ...options,
    headers: { [KIND_HEADER]: checkKind(`${at}kind`, kind), ...headers },
    body: codec.encode(`${at}payload`, payload),
  });
}

export function encodeMessage(field: string, message: Message): Encoded {
  checkFields(field, message, MESSAGE_FIELDS);
  return encode(`${field}.`, message);
}

/** Returns the message with further headers. Its own headers win, and none is added beyond the limit. */
export function withHeaders(message: Encoded, headers: readonly Header[]): Encoded {
  const own = message.wire.headers;
  const added = headers.filter(({ name }) => !own.some((header) => header.name === name));
  const wire = { ...message.wire, headers: [...own, ...added].slice(0, MAX_HEADERS) };
  return { ...message, wire, bytes: sizeOf(wire) };
}

function encode(at: string, message: Message): Encoded {
  const { body, key, delayMs, due, ttlMs, priority, headers = {}, dedupId = randomUUID() } = message;
  if (due !== undefined && delayMs) throw invalid(`${at}due and delayMs: set only one of them`);
  const wire: OutMessage = {
    body: base64(`${at}body`, body, MAX_BODY_BYTES),
    headers: encodeHeaders(`${at}headers`, headers),
    dedupId: Buffer.from(checkText(`${at}dedupId`, dedupId, MAX_KEY_BYTES)).toString("base64"),
  };
  if (key !== undefined) wire.key = base64(`${at}key`, key, MAX_KEY_BYTES);
  if (delayMs !== undefined) wire.delayMs = Math.ceil(checkNumber(`${at}delayMs`, delayMs, 0, YEAR_MS));
  if (due !== undefined) wire.dueUnixMs = unixMs(`${at}due`, due);
  if (ttlMs !== undefined) wire.ttlMs = Math.ceil(checkNumber(`${at}ttlMs`, ttlMs, 0, 10 * YEAR_MS));
  if (priority !== undefined) wire.priority = checkInteger(`${at}priority`, priority, 0, 9);
  return { wire, bytes: sizeOf(wire), dedupId, randomId: message.dedupId === undefined };
}

export function encodeHeaders(field: string, headers: NonNullable<Message["headers"]>, max = MAX_HEADERS): Header[] {
  checkObject(field, headers);
  const entries = Object.entries(headers);
  if (entries.length > max) throw invalid(`${field}: use at most ${max} headers`);
  return entries.map(([name, value]) => ({
    name: checkText(`${field}: a name`, name, MAX_KEY_BYTES),
    value: base64(`${field}: a value`, value, MAX_BODY_BYTES),
  }));
}

function base64(field: string, value: string | Uint8Array, maxBytes: number): string {
  if ((typeof value !== "string" && !types.isUint8Array(value)) || Buffer.byteLength(value) > maxBytes) {
    throw invalid(`${field}: use a string or a Uint8Array of at most ${maxBytes} bytes`);
  }
  return Buffer.from(value).toString("base64");
}

function unixMs(field: string, date: Date): number {
  if (!types.isDate(date) || Number.isNaN(date.getTime())) throw invalid(`${field}: pass a valid Date`);
  return Math.max(date.getTime(), 0);
}

function sizeOf({ body, dedupId, key = "", headers }: OutMessage): number {
  let bytes = MESSAGE_OVERHEAD_BYTES + body.length + dedupId.length + key.length;
  for (const { name, value = "" } of headers) {
    bytes += HEADER_OVERHEAD_BYTES + Buffer.byteLength(JSON.stringify(name)) + value.length;
  }
  return bytes;
}

// The texts that describe a thrown value: one line for the reason, and the stacks for the job's history. Nothing here
// throws, although the value's getters can. An error's other properties are left out, because they often hold tokens.
import { inspect, types } from "node:util";
import { describe } from "./errors.js";

const REASON_BYTES = 255;
const DETAIL_BYTES = 8192;
const GAP = "\n[...]\n";
const MAX_ERRORS = 32;

/** Returns the text and then the root of the cause, in one line of 255 bytes. An older host refuses more. */
export function reasonOf(text: string, cause?: unknown): string {
  const line = oneLine(text, REASON_BYTES);
  if (cause === undefined) return line;
  const root = rootOf(cause);
  const half = REASON_BYTES >> 1;
  if (line.includes(oneLine(messageOf(root), half))) return line;
  // A long text gives way to the root cause, down to half of the space.
  const end = oneLine(headline(root), Math.max(REASON_BYTES - Buffer.byteLength(line) - 2, half));
  return `${oneLine(line, REASON_BYTES - Buffer.byteLength(end) - 2)}: ${end}`;
}

/** Returns the message, after the error's name if that says more than "Error". */
export function headline(thrown: unknown): string {
  const message = messageOf(thrown);
  const name = isError(thrown) ? read(thrown, "name") : undefined;
  return typeof name === "string" && name !== "Error" && !message.startsWith(name) ? `${name}: ${message}` : message;
}

/** Returns the stack of the value and of each cause. Of a long text, a host keeps the first and the last 4 KiB. */
export function detailOf(thrown: unknown): string {
  const parts: string[] = [];
  const seen = new Set<unknown>();
  const add = (label: string, value: unknown) => {
    if (seen.has(value) || seen.size === MAX_ERRORS) return;
    seen.add(value);
    parts.push(label + cut(stackOf(value)));
    const members = membersOf(value);
    for (const [i, member] of members.entries()) add(`Error ${i + 1}: `, member);
    if (read(value, "cause") !== undefined) add("Caused by: ", read(value, "cause"));
  };
  add("", thrown);
  return cut(parts.join("\n"));
}

function stackOf(value: unknown): string {
  const [stack, message] = [read(value, "stack"), read(value, "message")];
  if (typeof stack !== "string" || stack === "") return headline(value);
  // The stack is fixed when the error is made, but code often adds to the message later.
  return typeof message === "string" && !stack.includes(message) ? `${headline(value)}\n${stack}` : stack;
}

/** Follows each cause, and the first error of each AggregateError. */
function rootOf(thrown: unknown): unknown {
  let root = thrown;
  for (let depth = 0; depth < MAX_ERRORS; depth++) {
    const next = membersOf(root)[0] ?? read(root, "cause");
    if (next === undefined || next === null) break;
    root = next;
  }
  return root;
}

function membersOf(value: unknown): unknown[] {
  const errors = read(value, "errors");
  const isAggregate = read(value, "name") === "AggregateError";
  return guarded(() => (isAggregate && Array.isArray(errors) ? errors.slice(0, MAX_ERRORS) : []), []);
}

function messageOf(value: unknown): string {
  const text = describe(value, DETAIL_BYTES);
  if (text !== "[object Object]") return text;
  return guarded(() => inspect(value, { depth: 1, breakLength: Infinity, maxStringLength: 1024 }), text);
}

function isError(value: unknown): boolean {
  return guarded(() => types.isNativeError(value) || value instanceof Error, false);
}

/** Returns a property of any value, or undefined. */
export function read(value: unknown, name: string | symbol): unknown {
  return guarded(() => (value as Record<string | symbol, unknown> | undefined)?.[name], undefined);
}

function guarded<T>(compute: () => T, fallback: T): T {
  try {
    return compute();
  } catch {
    return fallback;
  }
}

function oneLine(text: string, maxBytes: number): string {
  return describe(describe(text, DETAIL_BYTES).replace(/\s+/g, " ").trim(), maxBytes);
}

function cut(text: string): string {
  const bytes = Buffer.from(text);
  if (bytes.length <= DETAIL_BYTES) return bytes.toString();
  const half = (DETAIL_BYTES - GAP.length) >> 1;
  let start = bytes.length - half;
  while (((bytes[start] ?? 0) & 0xc0) === 0x80) start++; // The end begins with a whole character.
  return describe(text, half) + GAP + bytes.toString("utf8", start);
}

// Checks of arguments, since JavaScript callers have no compiler. No error repeats a value, which may be a secret.
import { invalid } from "./errors.js";
import { MAX_LEASE_MS } from "./time.js";

export function checkObject(field: string, value: unknown): void {
  if (Object.prototype.toString.call(value) !== "[object Object]") throw invalid(`${field}: pass a plain object`);
}

/** Refuses unknown fields, because a misspelt delay or dedup id would otherwise be dropped silently. */
export function checkFields<T extends object>(field: string, value: T, known: readonly (keyof T)[]): void {
  checkObject(field, value);
  for (const name of Object.keys(value)) {
    if (known.includes(name as keyof T)) continue;
    throw invalid(`${field}: the field ${JSON.stringify(name.slice(0, 40))} is unknown: use ${known.join(", ")}`);
  }
}

export function checkNumber(field: string, value: number, min: number, max: number): number {
  if (typeof value === "number" && value >= min && value <= max) return value;
  throw invalid(`${field}: use a number from ${min} to ${max}`);
}

export function checkInteger(field: string, value: number, min: number, max: number): number {
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw invalid(`${field}: use a whole number from ${min} to ${max}`);
}

export function checkText(field: string, value: string, maxBytes: number): string {
  const fits = typeof value === "string" && value !== "" && Buffer.byteLength(value) <= maxBytes;
  if (fits && !/\p{Surrogate}/u.test(value)) return value;
  throw invalid(`${field}: use a string of 1 to ${maxBytes} bytes of UTF-8`);
}

export function checkKind(field: string, kind: string): string {
  return checkText(field, kind, 128);
}

export function checkName(field: string, name: string): string {
  if (typeof name === "string" && /^[\w-][\w.-]{0,79}$/.test(name)) return name;
  throw invalid(`${field}: use 1 to 80 of A-Z a-z 0-9 . _ - and do not begin with a dot`);
}

/** Returns a group's name as the protocol has it, which is "" for $default. */
export function groupName(name: string): string {
  return name === "" || name === "$default" ? "" : checkName("group", name);
}

export function checkTimeout(field: string, ms: number): number {
  return ms === Infinity ? ms : checkNumber(field, ms, 1, MAX_LEASE_MS);
}

export function checkSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal === undefined || typeof signal?.addEventListener === "function") return signal;
  throw invalid("signal: pass an AbortSignal, such as controller.signal");
}

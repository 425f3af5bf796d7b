// How a payload becomes a body, and a body a payload.
import { types } from "node:util";
import { describe, invalid, TierQError } from "./errors.js";
import { read } from "./failure.js";
import { Reject } from "./outcomes.js";

// biome-ignore lint/suspicious/noExplicitAny: only any matches every function.
type Dropped = ((...args: any[]) => unknown) | symbol;

/** The type of a value after JSON.stringify and JSON.parse. A Date becomes a string, and methods are gone. */
export type Json<T> = unknown extends T
  ? T
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends { toJSON(key?: never): infer Form }
      ? Json<Form>
      : T extends readonly unknown[]
        ? JsonArray<T>
        : T extends Dropped
          ? undefined
          : T extends object
            ? { [Key in keyof T as Key extends symbol ? never : IfKept<T[Key], Key>]: Json<T[Key]> }
            : T;

type IfKept<Value, Key> = 0 extends 1 & Value ? Key : [Value] extends [Dropped] ? never : Key;
/** A plain array is spelled out, because the compiler defers that form, which a recursive type needs. */
type JsonArray<T extends readonly unknown[]> = T[number][] extends T
  ? T extends unknown[]
    ? JsonItem<T[number]>[]
    : readonly JsonItem<T[number]>[]
  : { [Index in keyof T]: Json<T[Index]> };
type JsonItem<T> = unknown extends T ? T : T extends undefined ? null : Json<T>;

export interface CodecOptions {
  /** Makes the body of a job from its payload, instead of JSON.stringify and its checks. */
  encoder?(payload: unknown): string;
  /** Makes the payload of a job from its body, instead of JSON.parse. If it throws, the job becomes a dead letter. */
  decoder?(body: string): unknown;
}

/** A client's encoder and decoder. */
export class Codec {
  readonly #encoder: CodecOptions["encoder"];
  readonly #decoder: CodecOptions["decoder"];

  constructor({ encoder, decoder }: CodecOptions) {
    for (const [name, value] of Object.entries({ encoder, decoder })) {
      if (value !== undefined && typeof value !== "function") throw invalid(`${name}: pass a function`);
    }
    this.#encoder = encoder;
    this.#decoder = decoder;
  }

  encode(field: string, payload: unknown): string {
    const encoder = this.#encoder;
    if (!encoder) return toExactJson(field, payload);
    let body: unknown;
    try {
      body = encoder(payload);
    } catch (error) {
      throw invalid(`${field}: the encoder has failed: ${describe(error)}`, error);
    }
    if (typeof body !== "string") throw invalid(`${field}: the encoder has returned no string: return the JSON text`);
    return body;
  }

  decode(body: string): unknown {
    const decoder = this.#decoder ?? JSON.parse;
    try {
      return decoder(body);
    } catch (cause) {
      // The parser's error quotes the payload, which must stay out of logs.
      if (read(cause, "name") === "SyntaxError") throw new Reject("the payload does not decode: the body is not JSON");
      throw new Reject("the payload does not decode", { cause });
    }
  }

  /** Reports whether decode may have rounded an integer of this payload, as Python and Go can send. */
  rounds(body: string, payload: unknown): boolean {
    if (this.#decoder || !/(?:^|[:,[\s])-?\d{16}/.test(body)) return false;
    const values = [payload];
    for (const value of values) {
      if (Number.isInteger(value) && !Number.isSafeInteger(value)) return true;
      if (typeof value === "object" && value !== null) for (const member of Object.values(value)) values.push(member);
    }
    return false;
  }
}

export function toJson(field: string, value: unknown): string {
  try {
    const json = JSON.stringify(value);
    if (json === undefined) throw new Error("use null for an empty value");
    return json;
  } catch (error) {
    throw invalid(`${field}: the value has no JSON form: ${describe(error)}`, error);
  }
}

/** Refuses a value of which JSON.stringify would drop a part. That function goes first, because it finds cycles. */
function toExactJson(field: string, value: unknown): string {
  let json: string;
  try {
    json = toJson(field, value);
  } catch (error) {
    if (error instanceof TierQError && /BigInt/.test(error.text)) refuseLoss(field, value);
    throw error;
  }
  refuseLoss(field, value);
  return json;
}

interface Loss {
  path: string;
  advice: string;
}

function refuseLoss(field: string, value: unknown): void {
  const loss = findLoss(value, "");
  if (loss) throw invalid(`${field}${loss.path.slice(0, 200)}: ${loss.advice}, or give the client an encoder`);
}

/** Follows JSON.stringify. The path is built on the way back, so a good value costs no strings. */
function findLoss(given: unknown, key: string | number): Loss | undefined {
  if (typeof given === "string" || given === undefined || given === null) return undefined;
  const { toJSON } = given as { toJSON?: unknown };
  const value = typeof toJSON === "function" ? toJSON.call(given, String(key)) : given;
  const advice = value === null && types.isDate(given) ? "the Date is invalid: pass a valid one" : adviceFor(value);
  if (advice) return { path: "", advice };
  if (typeof value !== "object" || value === null) return undefined;
  for (const name of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const member = value[name];
    // The functions of an instance are its methods, and no content.
    const loss = typeof member === "function" && !isPlain(value) ? undefined : findLoss(member, name);
    if (loss) return { path: stepOf(name) + loss.path, advice: loss.advice };
  }
  return undefined;
}

function adviceFor(value: unknown): string | undefined {
  if (typeof value === "number")
    return Number.isFinite(value) ? undefined : `JSON has no ${value}: use null or a string`;
  if (typeof value === "bigint") return "JSON has no BigInt: pass String(value)";
  if (typeof value === "function" || typeof value === "symbol") return `JSON has no ${typeof value}: leave it out`;
  if (typeof value !== "object" || value === null || isPlain(value)) return undefined;
  if (types.isSet(value)) return "JSON has no Set: pass [...set]";
  if (types.isMap(value)) return "JSON has no Map: pass Object.fromEntries(map)";
  if (types.isNativeError(value) || value instanceof Error) return "JSON has no Error: pass its message";
  if (typeof read(value, "then") === "function") return "JSON has no Promise: await it";
  if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) return "JSON has no bytes: pass them as base64";
  if (types.isBoxedPrimitive(value)) return adviceFor(value.valueOf());
  if (Object.keys(value).length > 0 || !hasHiddenState(value)) return undefined;
  return `JSON has {} for this ${describe(value.constructor?.name, 40)}: pass its content as plain data`;
}

/** Accepts the objects of another realm too, because Jest runs tests in one. */
function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Tells a RegExp, an iterator or an instance with private fields from an instance that is really empty. */
function hasHiddenState(value: object): boolean {
  if (Symbol.iterator in value || Object.prototype.toString.call(value) !== "[object Object]") return true;
  return Object.values(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(value))).some(({ get }) => get);
}

/** Returns one step of a path, such as .name, [3] or ["a b"]. */
export function stepOf(name: PropertyKey): string {
  if (typeof name === "number") return `[${name}]`;
  const text = String(name).slice(0, 40);
  return /^[A-Za-z_$][\w$]*$/.test(text) ? `.${text}` : `[${JSON.stringify(text)}]`;
}

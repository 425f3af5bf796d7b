import { closeSync, openSync, readSync } from "node:fs";
import { describe, invalid, unavailable } from "./errors.js";
import { now, within } from "./time.js";

export type TokenSource = () => string | Promise<string>;

const MAX_FILE_BYTES = 64 << 10;
const SOURCE_LIMIT_MS = 10_000;
const SOURCE_GAP_MS = 250;

/** Returns the one word of a text, without comments and spaces, or "" if the text has no word. */
export function parseToken(field: string, text: string): string {
  if (typeof text === "string" && text.length <= MAX_FILE_BYTES) {
    const token = text.replace(/(^|\s)#.*/g, "").trim();
    if (/^[!-~]*$/.test(token)) return token;
  }
  throw invalid(`${field}: a token is one word of printable ASCII: keep only the token, and begin comments with #`);
}

/** Reads a token from a file or pipe in UTF-8, or in UTF-16 with a byte order mark. */
export function readToken(field: string, path: string): string {
  let text: string;
  try {
    const bytes = readBounded(path);
    if (bytes[0] === 0xfe) bytes.swap16();
    text = bytes.toString(bytes[0] === 0xff ? "utf16le" : "utf8");
  } catch (error) {
    throw invalid(`${field}: ${describe(error)}`, error);
  }
  return parseToken(field, text);
}

function readBounded(path: string): Buffer {
  const bytes = Buffer.alloc(MAX_FILE_BYTES + 1);
  const file = openSync(path, "r");
  try {
    for (let length = 0; length < bytes.length; ) {
      const count = readSync(file, bytes, length, bytes.length - length, null);
      if (count === 0) return bytes.subarray(0, length);
      length += count;
    }
    throw new Error("the file is larger than 64 KiB, so it is not a token file");
  } finally {
    closeSync(file);
  }
}

/** Keeps a token until a host refuses it. Concurrent calls share one renewal. */
export class Tokens {
  /** True once a call has succeeded, which shows that the source is set up correctly. */
  accepted = false;
  readonly #source: TokenSource | undefined;
  #token: string;
  #stale: boolean;
  #renewal: Promise<string> | undefined;
  #nextRenewal = 0;

  constructor({ token, tokenFile }: { token: string; tokenFile?: string }, source?: TokenSource) {
    this.#source = tokenFile ? () => readToken("the token file", tokenFile) : source;
    this.#token = token;
    this.#stale = token === "";
  }

  get renewable(): boolean {
    return this.#source !== undefined;
  }

  /** Returns the token for the next try. A failure of the source is a transient error. */
  get(): string | Promise<string> {
    if (!this.#source || !this.#stale) return this.#token;
    if (!this.#renewal || now() >= this.#nextRenewal) this.#renewal = this.#renew(this.#source);
    return this.#renewal;
  }

  refused(token: string): void {
    if (token === this.#token) this.#stale = true;
  }

  async #renew(source: TokenSource): Promise<string> {
    this.#nextRenewal = Infinity;
    try {
      const token = await within(Promise.resolve(source()), SOURCE_LIMIT_MS);
      if (token === undefined) throw new Error(`it has returned no token within ${SOURCE_LIMIT_MS} ms`);
      this.#token = parseToken("token", token);
      this.#stale = false;
      return this.#token;
    } catch (error) {
      throw unavailable(`the token source has failed: ${describe(error)}`, "none", error);
    } finally {
      this.#nextRenewal = now() + SOURCE_GAP_MS;
    }
  }
}

import { cancelled, expected, isTransient, refusal, unavailable } from "./errors.js";
import type { Hosts } from "./hosts.js";
import { Connections, type PostOptions, type Response, Silence } from "./http.js";
import { ForeignAnswer, foreignAnswer } from "./proxy.js";
import type { Address, Settings } from "./settings.js";
import { now, within } from "./time.js";
import type { Tokens } from "./token.js";
import type { ErrorDetail } from "./wire.js";

/** The host gets this share of a try's time, so that it can report a silent peer before it seems silent itself. */
const HOST_SHARE = 0.8;

export interface SendOptions extends PostOptions {
  /** Defaults to the current host. */
  addr?: Address;
  /** The number of results that the answer must have. */
  results?: number;
}

interface Answer {
  results?: unknown[];
  code?: string;
  details?: { type?: string; debug?: ErrorDetail }[];
}

/** Makes single tries of unary tierq.v1 calls. After a failure, the next try has another host or a new token. */
export class Transport {
  readonly hosts: Hosts;
  readonly tokens: Tokens;
  readonly connections: Connections;
  readonly #tenant: string;

  constructor(settings: Settings, hosts: Hosts, tokens: Tokens, connections = new Connections(settings.tls)) {
    this.hosts = hosts;
    this.tokens = tokens;
    this.#tenant = settings.tenant;
    this.connections = connections;
  }

  /** Calls a method such as "GroupService/Ack", and throws a TierQError if the call fails as a whole. */
  async send<T>(method: string, request: object, options: SendOptions): Promise<T> {
    const deadline = now() + options.limitMs;
    const token = await this.#token(options);
    if (options.signal?.aborted) throw cancelled(options.signal, "none");
    if (token === undefined) throw unavailable("the token source has not answered in time", "none");
    const addr = options.addr ?? this.hosts.current;
    const limitMs = Math.max(deadline - now(), 1); // The wait for a token counts.
    const headers = this.#headers(token, limitMs);
    try {
      const response = await this.connections.post(addr, `/tierq.v1.${method}`, headers, JSON.stringify(request), {
        ...options,
        limitMs,
      });
      const answer = readAnswer(addr, response, options.results);
      this.tokens.accepted = true;
      return answer as T;
    } catch (thrown) {
      const error = expected(thrown);
      if (error.status === 401) this.tokens.refused(token);
      // After a final refusal by a proxy the next call tries another address, unless only the size was at fault.
      if (isTransient(error) || (error.cause instanceof ForeignAnswer && error.status !== 413)) {
        this.hosts.failed(addr, error.status ? "refused" : error.cause instanceof Silence ? "silent" : "broken");
      }
      throw error;
    }
  }

  #token({ limitMs, signal }: SendOptions): string | Promise<string | undefined> {
    const token = this.tokens.get();
    return typeof token === "string" ? token : within(token, limitMs, signal);
  }

  #headers(token: string, limitMs: number): Record<string, string> {
    return {
      "Content-Type": "application/json",
      "Connect-Timeout-Ms": String(Math.ceil(limitMs * HOST_SHARE)),
      ...(token && { Authorization: `Bearer ${token}` }),
      ...(this.#tenant && { "Tierq-Tenant": this.#tenant }),
    };
  }
}

function readAnswer(addr: Address, response: Response, results: number | undefined): Answer {
  const { status } = response;
  const answer = parseObject(response.text);
  if (status === 200 && answer && (results === undefined || answer.results?.length === results)) return answer;
  const details = Array.isArray(answer?.details) ? answer.details : [];
  const detail = details.find((entry) => entry?.type === "tierq.v1.ErrorDetail")?.debug;
  if (!detail) throw foreignAnswer(addr, response);
  // The class of an older host, which sends none, follows from the status.
  const transient = status === 401 || status === 429 || status >= 500;
  const guess = transient ? "retry" : answer?.code === "failed_precondition" ? "ask-again" : "permanent";
  throw refusal({ class: guess, ...detail }, status);
}

function parseObject(text: string): Answer | undefined {
  try {
    const value = JSON.parse(text);
    return value && typeof value === "object" ? value : undefined;
  } catch {
    return undefined;
  }
}

import http from "node:http";
import https from "node:https";
import type { ConnectionOptions } from "node:tls";
import { cancelled, describe, type TierQError, unavailable } from "./errors.js";
import type { Address, TlsOptions } from "./settings.js";
import { now, onAbort } from "./time.js";
import { loadTls, tlsFailure } from "./tls.js";

const MAX_RESPONSE_BYTES = 64 << 20;
const CONNECT_LIMIT_MS = 10_000;
const IDLE_LIMIT_MS = 15_000;
const RELOAD_GAP_MS = 1000;

export interface PostOptions {
  limitMs: number;
  signal?: AbortSignal;
  /** Avoids idle connections. The host may have closed one, and the outcome of the request would then be unknown. */
  newConnection?: boolean;
  /** Called for each part of the response. */
  onData?: () => void;
}

export interface Response {
  status: number;
  text: string;
  retryAfter?: string;
}

/** The cause of the error for a host that has not answered in time. */
export class Silence extends Error {}

/** A pool of connections. It follows no redirect, uses no proxy, and does not keep the process alive while idle. */
export class Connections {
  readonly #files: TlsOptions | undefined;
  readonly #pooled: http.Agent;
  readonly #unpooled: http.Agent;
  #tls: ConnectionOptions | undefined;
  #nextReload = 0;

  constructor(files: TlsOptions | undefined) {
    const { Agent } = files ? https : http;
    this.#files = files;
    this.loadCertificates();
    this.#pooled = new Agent({ keepAlive: true, timeout: IDLE_LIMIT_MS, maxCachedSessions: 0 });
    this.#unpooled = new Agent({ maxCachedSessions: 0 });
  }

  /** Sends one request. The error has the effect "none" if no connection was made. */
  async post(
    addr: Address,
    path: string,
    headers: Record<string, string>,
    body: string,
    options: PostOptions,
  ): Promise<Response> {
    const { limitMs, signal } = options;
    const agent = options.newConnection ? this.#unpooled : this.#pooled;
    const target = { ...this.#tls, host: addr.host, port: addr.port, method: "POST", path, headers, agent };
    const request = (this.#tls ? https : http).request(target);
    let connected = false;
    const onConnect = () => {
      connected = true;
    };
    request.on("socket", (socket) =>
      request.reusedSocket ? onConnect() : socket.once(this.#tls ? "secureConnect" : "connect", onConnect),
    );
    const expire = (ms: number) => request.destroy(new Silence(`no answer within ${Math.round(ms)} ms`));
    // After a blocked event loop, setImmediate lets Node first read an answer that has arrived in the meantime.
    const timer = setTimeout(() => setImmediate(expire, limitMs), Math.ceil(limitMs));
    const connectTimer = setTimeout(() => connected || expire(CONNECT_LIMIT_MS), CONNECT_LIMIT_MS);
    const forget = onAbort(signal, () => request.destroy(new Error("aborted")));
    try {
      return await exchange(request, body, options.onData);
    } catch (error) {
      if (signal?.reason?.name === "TimeoutError") this.closeIdle(addr);
      if (signal?.aborted) throw cancelled(signal, connected ? "maybe" : "none");
      this.closeIdle(addr);
      this.#renewCertificates();
      throw failure(addr, error as NodeJS.ErrnoException, connected);
    } finally {
      clearTimeout(timer);
      clearTimeout(connectTimer);
      forget();
    }
  }

  /** Closes the idle connections to an address after one has failed, because they have probably failed too. */
  closeIdle({ host, port }: Address): void {
    for (const [name, sockets = []] of Object.entries(this.#pooled.freeSockets)) {
      if (name.startsWith(`${host}:${port}:`)) for (const socket of [...sockets]) socket.destroy();
    }
  }

  /** Reads the certificate files for the connections that follow. */
  loadCertificates(): void {
    this.#tls = this.#files && loadTls(this.#files);
  }

  #renewCertificates(): void {
    if (!this.#files || now() < this.#nextReload) return;
    this.#nextReload = now() + RELOAD_GAP_MS;
    try {
      this.loadCertificates();
    } catch {
      // The files may be half replaced. The old certificates stay in use until the next failure.
    }
  }
}

function exchange(request: http.ClientRequest, body: string, onData?: () => void): Promise<Response> {
  return new Promise((resolve, reject) => {
    request.on("error", reject).on("response", (response) => {
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on("error", reject).on("data", (chunk: Buffer) => {
        onData?.();
        chunks.push(chunk);
        bytes += chunk.length;
        if (bytes > MAX_RESPONSE_BYTES) request.destroy(new Error("the answer is larger than 64 MiB"));
      });
      response.on("end", () => {
        const text = Buffer.concat(chunks).toString();
        // A proxy can refuse a large request before it has read the body, and may never read the rest.
        if (response.statusCode !== 200 && !request.writableFinished) request.destroy();
        resolve({ status: response.statusCode ?? 0, text, retryAfter: response.headers["retry-after"] });
      });
    });
    request.end(body);
  });
}

function failure(addr: Address, error: NodeJS.ErrnoException, connected: boolean): TierQError {
  const text = describe(error.message || error.code);
  return (
    tlsFailure(addr.label, `${error.code} ${text}`, error) ??
    unavailable(`${addr.label}: ${text}`, connected ? "maybe" : "none", error)
  );
}

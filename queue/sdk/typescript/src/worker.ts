import { Worker as Thread } from "node:worker_threads";
import { describe, TierQError } from "./errors.js";
import { type FromThread, Slots, type ThreadData, type ToThread } from "./link.js";
import { locate } from "./partitions.js";
import { Runner } from "./runner.js";
import type { Settings } from "./settings.js";
import { threadSource } from "./thread-source.js";
import { onAbort } from "./time.js";
import { parseToken, type TokenSource } from "./token.js";
import type { Transport } from "./transport.js";
import type { WorkConfig } from "./work-options.js";

const LOCATE_LIMIT_MS = 6000;

/** A worker that runs in the background. */
export interface WorkerHandle {
  /** A worker that waits for the hosts is "running". It is "failed" from its error on, also while it still drains. */
  readonly state: "running" | "stopping" | "stopped" | "failed";
  /** Why the worker has failed. */
  readonly error: TierQError | undefined;
  /** Resolves after a graceful stop, and rejects with the error. The error is logged, so nothing has to await this. */
  readonly ended: Promise<void>;
  /** Stops the worker gracefully, and resolves when it has ended, also if it has failed. */
  stop(): Promise<void>;
}

/**
 * One call of TierQ.work. Handlers run on the caller's event loop, and the lease thread receives, extends and settles.
 * If the thread only extended, a blocked event loop would lose the jobs of a receive that is answered meanwhile.
 */
export class Worker implements WorkerHandle {
  readonly ended: Promise<void>;
  readonly #config: WorkConfig;
  readonly #transport: Transport;
  readonly #tokenSource: TokenSource | undefined;
  readonly #thread: Thread;
  readonly #runner: Runner;
  #drained: Promise<void> | undefined;
  #failure: TierQError | undefined;
  #keyOrder: boolean | undefined;
  #over = false;

  constructor(config: WorkConfig, settings: Settings, transport: Transport, tokenSource?: TokenSource) {
    const { subscription } = config;
    const slots = Slots.allocate(subscription.concurrency);
    const hosts = transport.hosts.memory;
    this.#config = config;
    this.#transport = transport;
    this.#tokenSource = tokenSource;
    this.#thread = startThread({ settings, subscription, slots, hosts, hasTokenFunction: tokenSource !== undefined });
    this.#runner = new Runner(config, new Slots(slots), {
      done: (slot, settle, unlessStopped) => this.#post({ type: "done", slot, settle, unlessStopped }),
      succeeded: (message) => this.#post({ type: "succeeded", message }),
      fail: (error) => this.#stop(error),
      hasKeyOrder: () => this.#hasKeyOrder(),
    });
    this.ended = this.#run();
    this.ended.catch(() => {});
  }

  get state(): WorkerHandle["state"] {
    if (this.#failure) return "failed";
    return this.#over ? "stopped" : this.#drained ? "stopping" : "running";
  }

  get error(): TierQError | undefined {
    return this.#failure;
  }

  async stop(): Promise<void> {
    this.#stop();
    await this.ended.catch(() => {});
  }

  async #run(): Promise<void> {
    const forget = onAbort(this.#config.signal, () => this.#stop());
    if (this.#config.signal?.aborted) this.#stop();
    try {
      await new Promise<void>((resolve, reject) => {
        this.#thread.on("message", (event: FromThread) => (event.type === "stopped" ? resolve() : this.#handle(event)));
        this.#thread.on("error", reject).on("messageerror", reject);
        this.#thread.on("exit", (status) => reject(new Error(`it has exited with status ${status}`)));
      });
    } catch (error) {
      const failure = threadFailed(error);
      this.#stop(failure);
      this.#runner.cancelAll(failure);
    }
    await this.#drained;
    await this.#thread.terminate();
    forget();
    this.#over = true;
    if (this.#failure) throw this.#failure;
  }

  #handle(event: FromThread): void {
    switch (event.type) {
      case "jobs":
        for (const delivery of event.deliveries) this.#runner.add(delivery, event.maxAttempts);
        break;
      case "lost":
        this.#runner.loseLease(event.slot);
        break;
      case "warning":
        this.#config.log("warn", event.message, event.fields);
        break;
      case "refused":
        this.#tellRefused(event.id, event.code);
        break;
      case "needToken":
        void this.#sendToken();
        break;
      case "failed":
        this.#stop(new TierQError(event.error));
    }
  }

  #tellRefused(id: string, code: string): void {
    const { queue, group } = this.#config.subscription;
    for (const layer of this.#config.middleware) {
      try {
        layer.onRefusedSettle?.({ queue, group: group || "$default", id, code });
      } catch (error) {
        this.#config.log("warn", "a middleware's onRefusedSettle has failed", { job: id, error: describe(error) });
      }
    }
  }

  #stop(failure?: TierQError): void {
    if (failure && !this.#failure) {
      this.#failure = failure;
      this.#config.log("error", "the worker stops", { error: failure.message });
    }
    this.#post({ type: "stop" });
    this.#drained ??= this.#runner.drain(!failure).then(() => this.#post({ type: "drained" }));
  }

  async #sendToken(): Promise<void> {
    try {
      this.#post({ type: "token", token: parseToken("token", (await this.#tokenSource?.()) ?? "") });
    } catch (error) {
      this.#post({ type: "tokenFailed", reason: describe(error) });
    }
  }

  /** Asks the fleet once. Without an answer the result is true, which is the safe side. */
  async #hasKeyOrder(): Promise<boolean> {
    try {
      this.#keyOrder ??= (await locate(this.#transport, this.#config.subscription.queue, LOCATE_LIMIT_MS)).keyOrder;
      return this.#keyOrder;
    } catch {
      return true;
    }
  }

  #post(message: ToThread): void {
    this.#thread.postMessage(message);
  }
}

function startThread(workerData: ThreadData): Thread {
  // The application's loaders, preloaded modules and --input-type must not apply to the thread.
  const env = { ...process.env, NODE_OPTIONS: "" };
  try {
    return new Thread(threadSource, { eval: true, execArgv: [], env, workerData, name: "tierq leases" });
  } catch (error) {
    throw threadFailed(error);
  }
}

function threadFailed(cause: unknown): TierQError {
  const text = `the worker thread that keeps the leases has failed: ${describe(cause)}`;
  return new TierQError({ code: "THREAD_FAILED", class: "fatal", text, cause });
}

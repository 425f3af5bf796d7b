import { MessageChannel } from "node:worker_threads";
import { isolated } from "./context.js";
import type { DeclareLimits } from "./declarations.js";
import { describe, expected, TierQError } from "./errors.js";
import { detailOf } from "./failure.js";
import { joinThread } from "./lease-thread.js";
import { type FromThread, Slots, type ToThread, WARNING_GAP_MS } from "./link.js";
import { locate } from "./partitions.js";
import { Runner } from "./runner.js";
import type { Settings } from "./settings.js";
import { now, onAbort } from "./time.js";
import { parseToken, type TokenSource } from "./token.js";
import type { Transport } from "./transport.js";
import type { WorkConfig } from "./work-options.js";

const LOCATE_LIMIT_MS = 6000;

/** What a worker needs of its client. */
interface Client {
  settings: Settings;
  transport: Transport;
  tokenSource: TokenSource | undefined;
  /** Resolves when the worker may receive jobs. */
  prepare(limits: DeclareLimits): Promise<void>;
}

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
  readonly #client: Client;
  /** Its messages arrive in the async context in which it was made, which is that of the worker's caller. */
  readonly #channel = new MessageChannel();
  readonly #slots: SharedArrayBuffer;
  readonly #runner: Runner;
  readonly #stopping = new AbortController();
  #drained: Promise<void> | undefined;
  #failure: TierQError | undefined;
  #keyOrder: boolean | undefined;
  #over = false;

  constructor(config: WorkConfig, client: Client) {
    this.#config = config;
    this.#client = client;
    this.#slots = Slots.allocate(config.subscription.concurrency);
    this.#runner = new Runner(config, new Slots(this.#slots), {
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
    if (await isolated(() => this.#prepare())) await this.#serve();
    this.#channel.port1.close();
    forget();
    this.#over = true;
    if (this.#failure) throw this.#failure;
  }

  /** Returns false if the worker has been stopped meanwhile, or has failed. */
  async #prepare(): Promise<boolean> {
    const { log } = this.#config;
    const { signal } = this.#stopping;
    let quietUntil = 0;
    const onRetry = (error: TierQError) => {
      if (now() < quietUntil) return;
      quietUntil = now() + WARNING_GAP_MS;
      log("warn", "cannot apply the declarations, and keeps trying", { error: error.message });
    };
    try {
      await this.#client.prepare({ deadline: Infinity, signal, log, onRetry });
    } catch (error) {
      if (!signal.aborted) this.#stop(expected(error));
    }
    return !signal.aborted;
  }

  /** Runs jobs until the thread has stopped serving this worker, and each job has been reported. */
  async #serve(): Promise<void> {
    const { settings, transport, tokenSource } = this.#client;
    const { port1, port2: port } = this.#channel;
    const { subscription } = this.#config;
    const memory = { slots: this.#slots, hosts: transport.hosts.memory };
    let leave = async () => {};
    try {
      await new Promise<void>((resolve, reject) => {
        port1.on("messageerror", reject).on("message", (event: FromThread) => {
          if (event.type === "stopped") resolve();
          else if (event.type === "crashed") reject(new Error(event.reason));
          else this.#handle(event);
        });
        leave = joinThread({ port, settings, subscription, hasTokenFunction: !!tokenSource, ...memory }, reject);
      });
    } catch (error) {
      const failure = threadFailed(error);
      this.#stop(failure);
      this.#runner.cancelAll(failure);
    }
    await this.#drained;
    await leave();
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
      this.#config.log("error", "the worker stops", { error: failure.message, stack: detailOf(failure) }, failure);
    }
    this.#stopping.abort();
    this.#post({ type: "stop" });
    this.#drained ??= this.#runner.drain(!failure).then(() => this.#post({ type: "drained" }));
  }

  async #sendToken(): Promise<void> {
    try {
      this.#post({ type: "token", token: parseToken("token", (await this.#client.tokenSource?.()) ?? "") });
    } catch (error) {
      this.#post({ type: "tokenFailed", reason: describe(error) });
    }
  }

  /** Asks the fleet once. Without an answer the result is true, which is the safe side. */
  async #hasKeyOrder(): Promise<boolean> {
    try {
      this.#keyOrder ??= (
        await locate(this.#client.transport, this.#config.subscription.queue, LOCATE_LIMIT_MS)
      ).keyOrder;
      return this.#keyOrder;
    } catch {
      return true;
    }
  }

  #post(message: ToThread): void {
    this.#channel.port1.postMessage(message);
  }
}

function threadFailed(cause: unknown): TierQError {
  const text = `the worker thread that keeps the leases has failed: ${describe(cause)}`;
  return new TierQError({ code: "THREAD_FAILED", class: "fatal", text, cause });
}

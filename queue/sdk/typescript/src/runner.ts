import { describe, TierQError } from "./errors.js";
import { decodeJob, type Job, withPayload } from "./job.js";
import { type Delivery, type Slots, STUCK_AFTER_MS } from "./link.js";
import { ACK, nack, RELEASE, Reject, Release, Retry, requestedSettle } from "./outcomes.js";
import { Condition } from "./time.js";
import type { Settle } from "./wire.js";
import type { LogFields, Route, WorkConfig } from "./work-options.js";

export interface RunnerHooks {
  done(slot: number, settle: Settle): void;
  /** Stops the worker with an error. */
  fail(error: TierQError): void;
  hasKeyOrder(): Promise<boolean>;
}

/** One delivery. A stuck run has been settled and has given up its slot, but its handler has not returned. */
interface Run {
  slot: number;
  job: Job;
  controller: AbortController;
  /** The group's limit of jobs in flight for each key. */
  maxPerKey: number;
  state: "waiting" | "running" | "stuck" | "ended";
  /** Fires at the time limit or, after a cancellation, when the handler counts as stuck. */
  timer?: NodeJS.Timeout;
}

/** Runs handlers with their time limits, and turns each result into a settle. */
export class Runner {
  readonly #config: WorkConfig;
  readonly #slots: Slots;
  readonly #hooks: RunnerHooks;
  readonly #bySlot = new Map<number, Run>();
  readonly #toStart: Run[] = [];
  /** Handlers that go on after their signal has aborted. The fleet may deliver their jobs and keys again. */
  readonly #cancelled = new Set<Run>();
  readonly #changed = new Condition();
  #stuck = 0;
  #stopping = false;

  constructor(config: WorkConfig, slots: Slots, hooks: RunnerHooks) {
    this.#config = config;
    this.#slots = slots;
    this.#hooks = hooks;
  }

  add({ slot, message }: Delivery): void {
    const controller = new AbortController();
    const job = decodeJob(this.#config.subscription.queue, message, controller.signal);
    const run: Run = { slot, job, controller, state: "waiting", maxPerKey: message.maxInFlightPerKey ?? Infinity };
    this.#bySlot.set(slot, run);
    if (this.#toStart.push(run) === 1) setImmediate(() => this.#startNext());
  }

  loseLease(slot: number): void {
    const run = this.#bySlot.get(slot);
    if (run) this.#cancel(run, reason("LEASE_LOST", "the job's lease is lost, so another worker may have the job"));
  }

  /** Starts no more jobs, and resolves when each job has been reported. */
  async drain(): Promise<void> {
    const idle = () => this.#bySlot.size === 0;
    this.#stopping = true;
    this.#changed.notify();
    await this.#changed.until(idle, this.#config.subscription.drainMs);
    this.cancelAll(reason("WORKER_STOPPED", "the worker stops, and its drain time has passed"));
    await this.#changed.until(idle);
  }

  cancelAll(why: TierQError): void {
    for (const run of this.#bySlot.values()) this.#cancel(run, why);
  }

  /** Starts one job in each turn of the event loop, so results, I/O and signals pass between handlers that block. */
  #startNext(): void {
    const run = this.#toStart.shift() as Run;
    if (this.#toStart.length > 0) setImmediate(() => this.#startNext());
    void this.#execute(run);
  }

  async #execute(run: Run): Promise<void> {
    try {
      const result = await (this.#cancelled.size > 0 ? this.#startInTurn(run) : this.#start(run));
      if (requestedSettle(result)) throw result; // An outcome that is returned by mistake must not finish the job.
      this.#end(run, () => ACK);
    } catch (error) {
      this.#end(run, () => this.#settleFailure(run, error));
    }
  }

  #start(run: Run): unknown {
    if (this.#stopping || run.job.signal.aborted) throw new Release();
    const { handler, timeoutMs } = this.#route(run.job.kind);
    const job = withPayload(run.job);
    if (!this.#slots.start(run.slot, timeoutMs)) throw new Release();
    run.state = "running";
    const expire = () => this.#cancel(run, reason("JOB_TIMEOUT", `the time limit of ${timeoutMs} ms has passed`));
    if (timeoutMs !== Infinity) run.timer = setTimeout(expire, timeoutMs);
    return handler(job);
  }

  #route(kind: string): Route {
    if (kind === "") throw new Reject('the message has no kind: set the header "kind"');
    const route = this.#config.routes.get(kind);
    if (route) return route;
    throw new Retry(this.#config.unknownKindDelayMs / 1000, `unknown kind ${JSON.stringify(kind.slice(0, 128))}`);
  }

  /**
   * Starts a job once no cancelled handler has it, and its key is below its limit of handlers. Nothing is awaited
   * between the last check and the start, so two jobs cannot take the same place.
   */
  async #startInTurn(run: Run): Promise<unknown> {
    const { job } = run;
    const cancelled = () => [...this.#cancelled];
    const ofKey = (other: Run) => Boolean(job.key) && other.job.key === job.key;
    const limit = cancelled().some(ofKey) && (await this.#hooks.hasKeyOrder()) ? 1 : run.maxPerKey;
    const running = () => [...this.#bySlot.values()].filter((other) => other.state === "running" && ofKey(other));
    const stuck = () => cancelled().filter((other) => other.state === "stuck" && ofKey(other));
    const earlier = () => cancelled().find((other) => other.job.id === job.id);
    const over = () => this.#stopping || job.signal.aborted;
    const free = () => over() || (!earlier() && running().length + stuck().length < limit);
    const blocked = () => !over() && stuck().length >= limit;
    while (!free()) {
      if (earlier()?.state === "stuck") {
        throw new Error("an earlier attempt still runs: its handler ignores job.signal");
      }
      if (!blocked()) {
        await this.#changed.until(() => free() || blocked() || earlier()?.state === "stuck");
        continue;
      }
      this.#config.log("warn", "a job waits for a stuck handler of its key", about(job));
      if (!(await this.#changed.until(() => !blocked(), this.#config.subscription.drainMs))) {
        this.#hooks.fail(stuckError(`the job ${stuck()[0]?.job.id} blocks its key`));
        throw new Release();
      }
    }
    return this.#start(run);
  }

  #cancel(run: Run, why: TierQError): void {
    if (run.job.signal.aborted) return;
    if (run.state === "running") {
      clearTimeout(run.timer);
      run.timer = setTimeout(() => this.#abandon(run), STUCK_AFTER_MS);
      this.#cancelled.add(run);
    }
    run.controller.abort(why);
    this.#changed.notify();
  }

  #abandon(run: Run): void {
    run.state = "stuck";
    const stuck = ++this.#stuck;
    this.#config.log("error", "a handler ignores job.signal, and is left running", { ...about(run.job), stuck });
    if (stuck >= this.#config.maxStuck && !this.#stopping) this.#hooks.fail(stuckError(`${stuck} are stuck`));
    this.#report(run, this.#settleFailure(run, "the handler ignores job.signal"));
    this.#changed.notify();
  }

  #end(run: Run, settle: () => Settle): void {
    clearTimeout(run.timer);
    this.#cancelled.delete(run);
    if (run.state === "stuck") {
      const fields = { ...about(run.job), stuck: --this.#stuck };
      this.#config.log("warn", "a stuck handler has returned, and its result is dropped", fields);
    } else {
      this.#report(run, settle());
    }
    run.state = "ended";
    this.#changed.notify();
  }

  #report(run: Run, settle: Settle): void {
    this.#bySlot.delete(run.slot);
    this.#hooks.done(run.slot, settle);
  }

  /** Chooses the settle for a thrown value, and logs a failed attempt. */
  #settleFailure({ job }: Run, error: unknown): Settle {
    const cancellation: TierQError | undefined = job.signal.reason;
    const { name, stack } = error instanceof Error ? error : { name: "", stack: "" };
    // Before the drain time has passed, a handler may have used the signal that stops the worker.
    const usedStopSignal = this.#stopping && (name === "AbortError" || error === this.#config.signal?.reason);
    const interrupted = cancellation ? cancellation.code !== "JOB_TIMEOUT" : usedStopSignal;
    const text = failureText(error, cancellation);
    const requested = requestedSettle(error);
    const settle = requested ?? (interrupted ? RELEASE : nack(text));
    if (settle.method !== "Release") {
      const trace = stack && !requested ? { stack: describe(stack, 4096) } : undefined;
      this.#config.log("warn", "a job has failed", { ...about(job), error: text, ...trace });
    }
    return settle;
  }
}

function failureText(error: unknown, cancellation: TierQError | undefined): string {
  if (!cancellation) return describe(error);
  return error === cancellation ? cancellation.text : `${cancellation.text}: ${describe(error)}`;
}

function reason(code: string, text: string): TierQError {
  return new TierQError({ code, text, class: "permanent" });
}

function stuckError(detail: string): TierQError {
  const text = `handlers ignore job.signal: ${detail}: restart the process`;
  return new TierQError({ code: "HANDLERS_STUCK", class: "fatal", text });
}

function about(job: Job): LogFields {
  return { job: job.id, kind: job.kind.slice(0, 128), attempt: job.attempt };
}

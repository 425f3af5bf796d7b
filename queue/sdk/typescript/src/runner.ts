import { isolated } from "./context.js";
import { TierQError } from "./errors.js";
import { detailOf, headline, read, reasonOf } from "./failure.js";
import { decodeJob, type Job } from "./job.js";
import { delayAfter } from "./kind.js";
import { type Delivery, type Receipt, type Slots, STUCK_AFTER_MS } from "./link.js";
import type { LogFields } from "./logger.js";
import { aroundJob } from "./middleware.js";
import { ACK, GIVE_BACK, Reject, requestedSettle, throwIfOutcome, unhandled } from "./outcomes.js";
import { Condition, HOUR_MS } from "./time.js";
import { attachCircumstances, type Circumstances, failureOutcome } from "./verdict.js";
import type { Settle } from "./wire.js";
import type { Route, WorkConfig } from "./work-options.js";

/** A job whose earlier run is stuck comes again after this delay, and becomes a dead letter after a day. */
const STILL_RUNS = unhandled("an earlier run of the job has not ended", 5000, 24 * HOUR_MS);
/** For this long after the success of a cancelled handler, a delivery of its job is one that has crossed the ack. */
const CROSSING_MS = 60_000;

export interface RunnerHooks {
  done(slot: number, settle: Settle, unlessStopped: boolean, error?: unknown): void;
  /** Acks a job that has been reported as done. */
  succeeded(message: Receipt): void;
  /** Stops the worker with an error. */
  fail(error: TierQError): void;
  hasKeyOrder(): Promise<boolean>;
}

/** One delivery. A stuck run has been settled and has given up its slot, but its handler has not returned. */
interface Run {
  slot: number;
  job: Job;
  receipt: Receipt;
  controller: AbortController;
  /** The group's limit of jobs in flight for each key. */
  maxPerKey: number;
  state: "waiting" | "running" | "stuck" | "ended";
  /** Fires at the time limit or, after a cancellation, when the handler counts as stuck. */
  timer?: NodeJS.Timeout;
}

/** Thrown instead of starting a handler. */
class NotStarted {
  constructor(readonly settle: Settle) {}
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
  /** The jobs that have succeeded within CROSSING_MS although their lease may have been over. */
  readonly #succeeded = new Set<string>();
  /** The kinds for which the log has said that an integer was rounded. */
  readonly #rounding = new Set<string>();
  readonly #changed = new Condition();
  #stuck = 0;
  #stopping = false;

  constructor(config: WorkConfig, slots: Slots, hooks: RunnerHooks) {
    this.#config = config;
    this.#slots = slots;
    this.#hooks = hooks;
  }

  /** Starts a job in its turn. maxAttempts is the group's limit, or Infinity. */
  add(delivery: Delivery, maxAttempts: number): void {
    if (this.#toStart.push(this.#admit(delivery, maxAttempts)) === 1) setImmediate(() => this.#startNext());
  }

  /** Starts a job without a timer, which a test may have replaced. */
  runAtOnce(delivery: Delivery, maxAttempts: number): void {
    void isolated(() => this.#execute(this.#admit(delivery, maxAttempts)));
  }

  #admit({ slot, message }: Delivery, maxAttempts: number): Run {
    const controller = new AbortController();
    const limitOf = (kind: string) => Math.min(maxAttempts, this.#config.routes.get(kind)?.attempts ?? Infinity);
    const job = decodeJob(this.#config.subscription, message, controller.signal, limitOf);
    const receipt = { partition: message.partition, address: message.address, receipt: message.receipt };
    const maxPerKey = message.maxInFlightPerKey ?? Infinity;
    const run: Run = { slot, job, receipt, controller, state: "waiting", maxPerKey };
    this.#bySlot.set(slot, run);
    return run;
  }

  loseLease(slot: number): void {
    const run = this.#bySlot.get(slot);
    if (run) this.#cancel(run, reason("LEASE_LOST", "the job's lease is lost, so another worker may have the job"));
  }

  /** Starts no more jobs, and resolves when each job has been reported. A stuck handler may still succeed. */
  async drain(awaitStuck: boolean): Promise<void> {
    const idle = () => this.#bySlot.size === 0;
    this.#stopping = true;
    this.#changed.notify();
    await this.#changed.until(() => idle() && !(awaitStuck && this.#stuck > 0), this.#config.subscription.drainMs);
    this.cancelAll(reason("WORKER_STOPPED", "the worker stops, and its drain time has passed"));
    await this.#changed.until(idle);
  }

  cancelAll(why: TierQError): void {
    for (const run of this.#bySlot.values()) this.#cancel(run, why);
  }

  /**
   * Starts one job in each turn of the event loop, so results, I/O and signals pass between handlers that block. The
   * next turn is booked first, so it inherits nothing that the job puts into its async context.
   */
  #startNext(): void {
    const run = this.#toStart.shift() as Run;
    if (this.#toStart.length > 0) setImmediate(() => this.#startNext());
    void isolated(() => this.#execute(run));
  }

  async #execute(run: Run): Promise<void> {
    try {
      throwIfOutcome(await (this.#cancelled.size > 0 ? this.#startInTurn(run) : this.#start(run)));
      this.#end(run, true);
    } catch (error) {
      this.#end(run, false, error);
    }
  }

  #start(run: Run): unknown {
    if (this.#succeeded.size > 0 && this.#succeeded.has(identityOf(run.job))) throw new NotStarted(ACK);
    if (this.#stopping || run.job.signal.aborted) throw new NotStarted(GIVE_BACK);
    const route = this.#route(run.job.kind);
    const { timeoutMs } = route;
    if (!this.#slots.start(run.slot, timeoutMs)) throw new NotStarted(GIVE_BACK);
    run.state = "running";
    const expire = () => this.#cancel(run, reason("JOB_TIMEOUT", `the time limit of ${timeoutMs} ms has passed`));
    if (timeoutMs !== Infinity) run.timer = setTimeout(expire, timeoutMs);
    const { middleware } = this.#config;
    if (middleware.length === 0) return this.#handle(route, run.job);
    attachCircumstances(run.job, () => this.#circumstances(run.job));
    return aroundJob(middleware, run.job, () => this.#handle(route, run.job));
  }

  #handle({ handler, attempts = Infinity }: Route, job: Job): unknown {
    if (job.attempt > attempts) {
      throw new Reject(`the kind's attempts (${attempts}) are used up: ${job.lastFailure || "no reason is known"}`);
    }
    const { codec, log } = this.#config;
    const payload = codec.decode(job.body);
    if (!this.#rounding.has(job.kind) && codec.rounds(job.body, payload)) {
      this.#rounding.add(job.kind);
      log(
        "warn",
        "a payload has an integer beyond 2^53, which is rounded: send a string, or use a decoder",
        about(job),
      );
    }
    return handler({ ...job, payload });
  }

  #circumstances(job: Job): Circumstances {
    return { attempts: this.#config.routes.get(job.kind)?.attempts, stopping: this.#stopping };
  }

  #route(kind: string): Route {
    if (kind === "") throw new Reject('the message has no kind: set the header "kind"');
    const route = this.#config.routes.get(kind);
    if (route) return route;
    const why = `unknown kind ${JSON.stringify(kind.slice(0, 128))}`;
    throw new NotStarted(unhandled(why, this.#config.unknownKindDelayMs, this.#config.unknownKindTimeoutMs));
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
    const earlier = () => cancelled().find((other) => identityOf(other.job) === identityOf(job));
    const over = () => this.#stopping || job.signal.aborted;
    const free = () => over() || (!earlier() && running().length + stuck().length < limit);
    const blocked = () => !over() && stuck().length >= limit;
    while (!free()) {
      if (earlier()?.state === "stuck") throw new NotStarted(STILL_RUNS);
      if (!blocked()) {
        await this.#changed.until(() => free() || blocked() || earlier()?.state === "stuck");
        continue;
      }
      this.#config.log("warn", "a job waits for a stuck handler of its key", about(job));
      if (!(await this.#changed.until(() => !blocked(), this.#config.subscription.drainMs))) {
        this.#hooks.fail(stuckError(`the job ${stuck()[0]?.job.id} blocks its key`));
        throw new NotStarted(GIVE_BACK);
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
    this.#reportFailure(run, "the handler ignores job.signal");
    this.#changed.notify();
  }

  #end(run: Run, succeeded: boolean, error?: unknown): void {
    clearTimeout(run.timer);
    this.#cancelled.delete(run);
    // While a handler blocks the event loop, only the shared deadline shows that the thread has given up the lease.
    if (succeeded && (run.job.signal.aborted || this.#slots.overdueMs(run.slot) > 0)) this.#remember(run.job);
    if (run.state === "stuck") this.#endStuck(run, succeeded, error);
    else if (succeeded) this.#report(run, ACK);
    else if (run.state === "waiting" && error instanceof NotStarted) this.#report(run, error.settle);
    else this.#reportFailure(run, error);
    run.state = "ended";
    this.#changed.notify();
  }

  #endStuck(run: Run, succeeded: boolean, error: unknown): void {
    const fields = { ...about(run.job), stuck: --this.#stuck };
    if (succeeded) {
      this.#hooks.succeeded(run.receipt);
      this.#config.log("warn", "a stuck handler has succeeded, so its job is finished", fields);
    } else {
      this.#config.log(
        "warn",
        "a stuck handler has ended",
        { ...fields, error: reasonOf(headline(error), error) },
        error,
      );
    }
  }

  #remember(job: Job): void {
    const identity = identityOf(job);
    this.#succeeded.add(identity);
    setTimeout(() => this.#succeeded.delete(identity), CROSSING_MS).unref();
  }

  #report(run: Run, settle: Settle, unlessStopped = false, error?: unknown): void {
    this.#bySlot.delete(run.slot);
    this.#hooks.done(run.slot, settle, unlessStopped, error);
  }

  #reportFailure(run: Run, error: unknown): void {
    const { job } = run;
    const cancellation: TierQError | undefined = job.signal.reason;
    const requested = requestedSettle(error);
    const outcome = failureOutcome(job, error, this.#circumstances(job));
    if (requested?.method === "Release") {
      this.#report(run, requested, false, error);
    } else if (outcome === "interrupted") {
      const expected = error === cancellation || read(error, "name") === "AbortError";
      const fields = { ...about(job), error: failureText(error, cancellation) };
      if (!expected) this.#config.log("warn", "a job was interrupted, and uses no attempt", fields, error);
      this.#report(run, GIVE_BACK);
    } else {
      const asked = requested as { reason: string; delayMs?: number } | undefined;
      const [reason, detail] = [asked?.reason ?? failureText(error, cancellation), detailOf(error)];
      const willRetry = outcome === "nack" && job.maxAttempts !== undefined && !job.lastAttempt;
      const fields = { ...about(job), error: reason, stack: detail };
      this.#config.log(willRetry ? "warn" : "error", "a job has failed", fields, error);
      const settle: Settle =
        outcome === "reject"
          ? { method: "Reject", reason, detail }
          : { method: "Nack", reason, detail, delayMs: asked?.delayMs ?? this.#backoffOf(job) };
      this.#report(run, settle, !requested && !cancellation, error);
    }
  }

  /** Returns the kind's delay, or undefined for the group's backoff. */
  #backoffOf(job: Job): number | undefined {
    try {
      return delayAfter(this.#config.routes.get(job.kind) ?? {}, job.attempt);
    } catch (error) {
      const fields = { ...about(job), error: reasonOf(headline(error), error), stack: detailOf(error) };
      this.#config.log("warn", "a kind's backoff has failed, so the group's backoff applies", fields, error);
      return undefined;
    }
  }
}

function failureText(error: unknown, cancellation: TierQError | undefined): string {
  if (!cancellation) return reasonOf(headline(error), error);
  if (error === cancellation) return cancellation.text;
  // An AbortError has the cancellation as its cause, which the text names already.
  const cause = read(error, "cause") === cancellation ? undefined : error;
  return reasonOf(`${cancellation.text}: ${headline(error)}`, cause);
}

/** A queue that was deleted and created again repeats its ids. */
function identityOf(job: Job): string {
  return `${job.id}@${job.publishedAt.getTime()}`;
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

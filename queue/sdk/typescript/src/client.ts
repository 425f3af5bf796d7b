import { brand } from "./brand.js";
import { checkFields, checkName, checkNumber, checkObject, checkSignal } from "./check.js";
import { Declarations, type DeclareLimits } from "./declarations.js";
import { invalid, TierQError } from "./errors.js";
import { Hosts } from "./hosts.js";
import { attachInternals, type Internals } from "./internals.js";
import type { Handlers } from "./job.js";
import { type Log, type Logger, logTo } from "./logger.js";
import {
  type Encoded,
  encodeHeaders,
  encodeJob,
  encodeMessage,
  MESSAGE_OPTIONS,
  type Message,
  type MessageOptions,
  withHeaders,
} from "./message.js";
import { aroundEnqueue, type EnqueuedMessage, type EnqueueMiddleware } from "./middleware.js";
import { Codec, toJson } from "./payload.js";
import { BatchError, type Published, Publisher, type RequestOptions } from "./publish.js";
import { type CallLimits, call } from "./retries.js";
import { type ClientOptions, readSettings, type Settings } from "./settings.js";
import {
  type Declaration,
  flag,
  type GroupSpec,
  groupDeclaration,
  type QueueSpec,
  queueDeclaration,
  type ScheduleSpec,
  scheduleDeclaration,
} from "./specs.js";
import { type CancelOutcome, checkId, decodeCancel, decodeStatus, type JobStatus } from "./status.js";
import { onStopSignal } from "./stop-signal.js";
import { HOUR_MS, now, pause } from "./time.js";
import { type TokenSource, Tokens } from "./token.js";
import { Transport } from "./transport.js";
import type { CancelJobRequest, CancelJobResponse, GetJobRequest, GetJobResponse } from "./wire.js";
import { readWorkOptions, type WorkOptions } from "./work-options.js";
import { Worker, type WorkerHandle } from "./worker.js";

/** One job of a batch. */
export type NewJob<Jobs> = {
  [Kind in keyof Jobs & string]: MessageOptions & { kind: Kind; payload: Jobs[Kind] };
}[keyof Jobs & string];

export interface CallOptions extends RequestOptions {
  /** Repeats the call even after an unknown outcome. Each try then gets a third of timeoutMs. */
  idempotent?: boolean;
}

export interface EnsureOptions extends RequestOptions {
  /**
   * Only records the declaration, without a network. The client applies its lazy declarations, in order, when one of
   * its workers starts, and when an enqueue finds that a declared queue does not exist.
   */
  lazy?: boolean;
}

export interface CancelOptions extends RequestOptions {
  /** Also ends a job that is running. Its job.signal aborts when its worker next extends the lease. */
  interrupt?: boolean;
}

/** The job that a schedule enqueues. */
type ScheduledJob<Jobs> = { [Kind in keyof Jobs & string]: { kind: Kind; payload: Jobs[Kind] } }[keyof Jobs & string];

// biome-ignore lint/suspicious/noExplicitAny: without a map of kinds, each handler declares its own payload type.
type AnyJobs = Record<string, any>;

const REQUEST_OPTIONS = ["timeoutMs", "signal"] as const;
const ENQUEUE_OPTIONS = [...MESSAGE_OPTIONS, ...REQUEST_OPTIONS] as const;
const JOB_FIELDS = ["kind", "payload", ...MESSAGE_OPTIONS] as const;
const STOPPED: WorkerHandle = { state: "stopped", error: undefined, ended: Promise.resolve(), stop: async () => {} };

/**
 * A client for one fleet. It connects when needed, and needs no closing. Every error is a {@link TierQError}.
 *
 * @typeParam Jobs - maps each kind of job to the type of its payload.
 */
export class TierQ<Jobs extends object = AnyJobs> {
  readonly #settings: Settings;
  readonly #tokenSource: TokenSource | undefined;
  readonly #transport: Transport;
  readonly #publisher: Publisher;
  readonly #declarations: Declarations;
  readonly #internals: Internals;
  readonly #logger: Logger | undefined;
  readonly #log: Log;
  readonly #middleware: EnqueueMiddleware[] = [];

  /** Checks the options, and reads the token and certificate files. */
  constructor(options: ClientOptions = {}) {
    const settings = readSettings(options, process.env);
    this.#settings = settings;
    this.#tokenSource = typeof options.token === "function" ? options.token : undefined;
    this.#transport = new Transport(settings, new Hosts(settings.addrs), new Tokens(settings, this.#tokenSource));
    this.#logger = options.logger;
    this.#log = logTo(options.logger);
    this.#declarations = new Declarations(this.#transport);
    this.#publisher = new Publisher(this.#transport, this.#declarations, this.#log);
    this.#internals = { codec: new Codec(options) };
    attachInternals(this, this.#internals);
  }

  /** Adds middleware around each later call of enqueue, enqueueMany and publish. The first is the outermost. */
  use(middleware: EnqueueMiddleware): this {
    if (typeof middleware !== "function") throw invalid("use: pass a function, such as (enqueue, next) => next()");
    this.#middleware.push(middleware);
    return this;
  }

  /**
   * Creates a queue, or changes the options that differ. Any number of processes can call this at each start. If
   * nothing differs, the call only reads. A change needs the role admin.
   */
  async ensureQueue(queue: string, options: QueueSpec & EnsureOptions = {}): Promise<void> {
    await this.#declare(queueDeclaration(queue, options), options);
  }

  /** Creates a consumer group, or changes the options that differ, as ensureQueue does. */
  async ensureGroup(queue: string, group: string, options: GroupSpec & EnsureOptions = {}): Promise<void> {
    await this.#declare(groupDeclaration(queue, group, options), options);
  }

  /** Creates or replaces a schedule that enqueues a job, as ensureQueue does. A paused schedule stays paused. */
  async ensureSchedule(
    queue: string,
    name: string,
    options: ScheduleSpec & ScheduledJob<Jobs> & EnsureOptions,
  ): Promise<void> {
    await this.#declare(scheduleDeclaration(queue, name, options, this.#internals.codec), options);
  }

  /** Stores a job, and resolves when a quorum has the job on disk. Retries use one dedup id. */
  async enqueue<Kind extends keyof Jobs & string>(
    queue: string,
    kind: Kind,
    payload: Jobs[Kind],
    options: MessageOptions & RequestOptions = {},
  ): Promise<Published> {
    checkFields("options", options, ENQUEUE_OPTIONS);
    const { timeoutMs, signal, ...rest } = options;
    return this.#storeOne(
      queue,
      { kind, payload, ...rest },
      encodeJob(this.#internals.codec, "", kind, payload, rest),
      options,
    );
  }

  /** Stores any number of jobs. The batch is not atomic: a {@link BatchError} has the result of each job. */
  async enqueueMany(queue: string, jobs: readonly NewJob<Jobs>[], options: RequestOptions = {}): Promise<Published[]> {
    checkFields("options", options, REQUEST_OPTIONS);
    if (!Array.isArray(jobs)) throw invalid("jobs: pass an array of { kind, payload }");
    const encoded = Array.from(jobs, (job: NewJob<AnyJobs>, i) => {
      checkFields(`jobs[${i}]`, job, JOB_FIELDS);
      return encodeJob(this.#internals.codec, `jobs[${i}].`, job.kind, job.payload, job);
    });
    return this.#store(queue, jobs, encoded, options, batchError);
  }

  /** Stores a message with any body, as enqueue stores a job. */
  publish(queue: string, message: Message, options?: RequestOptions): Promise<Published>;
  /** Stores any number of messages, as enqueueMany stores jobs. */
  publish(queue: string, messages: readonly Message[], options?: RequestOptions): Promise<Published[]>;
  async publish(
    queue: string,
    input: Message | readonly Message[],
    options: RequestOptions = {},
  ): Promise<Published | Published[]> {
    checkFields("options", options, REQUEST_OPTIONS);
    const one = input as Message;
    if (!Array.isArray(input)) return this.#storeOne(queue, one, encodeMessage("message", one), options);
    const encoded = Array.from(input, (message, i) => encodeMessage(`messages[${i}]`, message));
    return this.#store(queue, input, encoded, options, batchError);
  }

  /**
   * Runs jobs until options.signal aborts, or until SIGINT or SIGTERM if there is no signal. Resolves after a graceful
   * stop. The worker waits for a fleet that is down. It rejects if the queue or group does not exist, if the token
   * stays refused, if too many handlers are stuck, or if its lease thread fails.
   */
  async work(queue: string, options: WorkOptions<Jobs>, handlers: Handlers<Jobs>): Promise<void> {
    const worker = this.startWorker(queue, options, handlers);
    const forget = options.signal ? undefined : onStopSignal(() => void worker.stop());
    await worker.ended.finally(forget);
  }

  /**
   * Starts a worker as work does, for a process that has its own shutdown, such as a web server. This worker ignores
   * SIGINT and SIGTERM. Bad options throw at once.
   */
  startWorker(queue: string, options: WorkOptions<Jobs>, handlers: Handlers<Jobs>): WorkerHandle {
    const config = readWorkOptions(queue, options, handlers, this.#internals.codec, this.#logger);
    if (config.signal?.aborted) return STOPPED;
    const prepare = (limits: DeclareLimits) =>
      this.#internals.record ? pause(Infinity, limits.signal) : this.#declarations.applyLazy(limits);
    return new Worker(config, {
      settings: this.#settings,
      transport: this.#transport,
      tokenSource: this.#tokenSource,
      prepare,
    });
  }

  /**
   * Returns the state and the failed attempts of the job with this id or idempotency key. The error's code is
   * "UNKNOWN_MESSAGE" if the queue has never had the job.
   */
  async getJob(id: string, options: RequestOptions = {}): Promise<JobStatus> {
    checkFields("options", options, REQUEST_OPTIONS);
    const request: GetJobRequest = { id: checkId(id) };
    const limits = { ...limitsOf(options), idempotent: true };
    const { job, current } = await this.#call<GetJobResponse>("JobService/GetJob", request, limits);
    return decodeStatus(job, current);
  }

  /**
   * Ends the job with this id or idempotency key in all groups, also if it is delayed, retrying or dead. If the answer
   * to a first try is lost, the result is "finished" although this call has cancelled the job.
   */
  async cancelJob(id: string, options: CancelOptions = {}): Promise<CancelOutcome> {
    checkFields("options", options, ["interrupt", ...REQUEST_OPTIONS]);
    const request: CancelJobRequest = { id: checkId(id), interrupt: flag("interrupt", options.interrupt ?? false) };
    const limits = { ...limitsOf(options), idempotent: true };
    return decodeCancel(await this.#call<CancelJobResponse>("JobService/CancelJob", request, limits));
  }

  /** Calls any unary method of tierq.v1 in its JSON form, such as call("QueueService", "CreateQueue", { name }). */
  async call<Response = Record<string, unknown>>(
    service: string,
    method: string,
    request: object = {},
    options: CallOptions = {},
  ): Promise<Response> {
    checkFields("options", options, [...REQUEST_OPTIONS, "idempotent"]);
    checkObject("request", request);
    const path = `${service}/${method}`;
    if (!/^[A-Z]\w{0,80}Service\/[A-Z]\w{0,80}$/.test(path)) {
      throw invalid('service and method: use names such as "QueueService" and "ListQueues"');
    }
    const copy = JSON.parse(toJson("request", request)); // Each try sends the same, whatever the caller changes.
    return this.#call(path, copy, { ...limitsOf(options), idempotent: options.idempotent === true });
  }

  #call<Response>(method: string, request: object, limits: CallLimits): Promise<Response> {
    if (this.#internals.record)
      throw invalid(`${method}: the client only records: mock this call, or stop the recording`);
    return call(this.#transport, method, request, limits);
  }

  async #declare(declaration: Declaration, options: EnsureOptions): Promise<void> {
    const { timeoutMs, signal } = limitsOf(options);
    if (flag("lazy", options.lazy ?? false)) {
      this.#declarations.keep(declaration);
    } else if (!this.#internals.record) {
      await this.#declarations.apply(declaration, { deadline: now() + timeoutMs, signal, log: this.#log });
    }
  }

  async #storeOne(queue: string, given: EnqueuedMessage, message: Encoded, options: RequestOptions) {
    const [result] = await this.#store(queue, [given], [message], options, (_, failure) => failure);
    return result as Published;
  }

  /** Publishes inside the middleware. errorOf makes the call's error from the results and the first failure. */
  #store(
    queue: string,
    given: readonly EnqueuedMessage[],
    messages: Encoded[],
    options: RequestOptions,
    errorOf: (results: (Published | TierQError)[], failure: TierQError) => TierQError,
  ): Promise<Published[]> {
    const { timeoutMs, signal } = limitsOf(options);
    checkName("queue", queue);
    const publish = async (final: Encoded[]) => {
      if (this.#internals.record) return this.#internals.record(queue, given, final);
      const results = await this.#publisher.publish(queue, final, timeoutMs, signal);
      const failure = results.find((result) => result instanceof TierQError);
      if (failure) throw errorOf(results, failure);
      return results as Published[];
    };
    if (this.#middleware.length === 0) return publish(messages);
    const enqueue = { queue, messages: given, headers: {} };
    return aroundEnqueue(this.#middleware, enqueue, () => {
      const headers = encodeHeaders("the middleware's headers", enqueue.headers, Infinity);
      return publish(messages.map((message) => withHeaders(message, headers)));
    });
  }
}
brand(TierQ, "TierQ");

function batchError(results: (Published | TierQError)[], failure: TierQError): TierQError {
  return new BatchError(results, failure);
}

function limitsOf({ timeoutMs = 30_000, signal }: RequestOptions): RequestOptions & { timeoutMs: number } {
  return { timeoutMs: checkNumber("timeoutMs", timeoutMs, 1, HOUR_MS), signal: checkSignal(signal) };
}

import { brand } from "./brand.js";
import { checkFields, checkName, checkNumber, checkObject, checkSignal } from "./check.js";
import { invalid, TierQError } from "./errors.js";
import { Hosts } from "./hosts.js";
import type { Handlers } from "./job.js";
import {
  type Encoded,
  encodeHeaders,
  encodeJob,
  encodeMessage,
  MESSAGE_OPTIONS,
  type Message,
  type MessageOptions,
  toJson,
  withHeaders,
} from "./message.js";
import { aroundEnqueue, type EnqueuedMessage, type EnqueueMiddleware } from "./middleware.js";
import { BatchError, type Published, Publisher, type RequestOptions } from "./publish.js";
import { call } from "./retries.js";
import { type ClientOptions, readSettings, type Settings } from "./settings.js";
import { checkId, decodeStatus, type JobStatus } from "./status.js";
import { onStopSignal } from "./stop-signal.js";
import { HOUR_MS } from "./time.js";
import { type TokenSource, Tokens } from "./token.js";
import { Transport } from "./transport.js";
import type { GetJobRequest, GetJobResponse } from "./wire.js";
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
  readonly #middleware: EnqueueMiddleware[] = [];

  /** Checks the options, and reads the token and certificate files. */
  constructor(options: ClientOptions = {}) {
    const settings = readSettings(options, process.env);
    this.#settings = settings;
    this.#tokenSource = typeof options.token === "function" ? options.token : undefined;
    this.#transport = new Transport(settings, new Hosts(settings.addrs), new Tokens(settings, this.#tokenSource));
    this.#publisher = new Publisher(this.#transport);
  }

  /** Adds middleware around each later call of enqueue, enqueueMany and publish. The first is the outermost. */
  use(middleware: EnqueueMiddleware): this {
    if (typeof middleware !== "function") throw invalid("use: pass a function, such as (enqueue, next) => next()");
    this.#middleware.push(middleware);
    return this;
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
    return this.#storeOne(queue, { kind, payload, ...rest }, encodeJob("", kind, payload, rest), options);
  }

  /** Stores any number of jobs. The batch is not atomic: a {@link BatchError} has the result of each job. */
  async enqueueMany(queue: string, jobs: readonly NewJob<Jobs>[], options: RequestOptions = {}): Promise<Published[]> {
    checkFields("options", options, REQUEST_OPTIONS);
    if (!Array.isArray(jobs)) throw invalid("jobs: pass an array of { kind, payload }");
    const encoded = Array.from(jobs, (job: NewJob<AnyJobs>, i) => {
      checkFields(`jobs[${i}]`, job, JOB_FIELDS);
      return encodeJob(`jobs[${i}].`, job.kind, job.payload, job);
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
    const config = readWorkOptions(queue, options, handlers);
    if (config.signal?.aborted) return STOPPED;
    return new Worker(config, this.#settings, this.#transport, this.#tokenSource);
  }

  /**
   * Returns the state and the failed attempts of the job with this id or idempotency key. The error's code is
   * "UNKNOWN_MESSAGE" if the queue has never had the job.
   */
  async getJob(id: string, options: RequestOptions = {}): Promise<JobStatus> {
    checkFields("options", options, REQUEST_OPTIONS);
    const request: GetJobRequest = { id: checkId(id) };
    const limits = { ...limitsOf(options), idempotent: true };
    const { job, current } = await call<GetJobResponse>(this.#transport, "JobService/GetJob", request, limits);
    return decodeStatus(job, current);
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
    return call(this.#transport, path, copy, { ...limitsOf(options), idempotent: options.idempotent === true });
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

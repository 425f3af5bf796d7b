// The options of ensureQueue, ensureGroup and ensureSchedule, and the requests that they make.
import { checkFields, checkInteger, checkName, checkNumber, checkText, groupName } from "./check.js";
import { invalid } from "./errors.js";
import { encodeJob, type MessageOptions } from "./message.js";
import type { Codec } from "./payload.js";
import type * as wire from "./wire.js";

/** An option that is absent or false asks for nothing: a new queue gets the default, and an old one keeps its value. */
export interface QueueSpec {
  /** The least number of partitions. With keyOrder it is the exact number, and cannot change. */
  partitions?: number;
  /** 3 or 5, or 2 with one witness. The replicas of a queue that exists stay as they are. */
  replicas?: number;
  witnesses?: number;
  /** Runs the jobs of a key one at a time, in order. It cannot change. */
  keyOrder?: boolean;
  /** Demands contiguous sequence numbers of every producer that sends them. */
  strictSequence?: boolean;
  /** Refuses publishes unless two full replicas are in sync. */
  strictDurability?: boolean;
  maxBodyBytes?: number;
  /** A partition with maxBytes or maxMessages refuses publishes, unless dropOldest is set. */
  maxBytes?: number;
  maxMessages?: number;
  dropOldest?: boolean;
  /** The time to live of a message that names none. */
  ttlMs?: number;
  /** How far ahead a message may be due. */
  maxDelayMs?: number;
  /** How long dedup ids are remembered. */
  dedupWindowMs?: number;
  /** Keeps finished messages for replay, within retainAgeMs, retainBytes and retainMessages. */
  log?: boolean;
  retainAgeMs?: number;
  retainBytes?: number;
  retainMessages?: number;
  /** These two bound the messages that no group's filter matches, in each partition. */
  keepUnmatchedMs?: number;
  keepUnmatchedBytes?: number;
}

/** An option that is absent or false asks for nothing, as in QueueSpec. */
export interface GroupSpec {
  /** How long a received job stays hidden from other workers. */
  leaseMs?: number;
  /** The number of failures that makes a dead letter. */
  maxAttempts?: number;
  /** The pause after the first failure. Each further failure multiplies it by backoffFactor, up to backoffCapMs. */
  backoffMs?: number;
  backoffFactor?: number;
  backoffCapMs?: number;
  /** The greatest part of a pause that is added at random: 0.1 is 10 %. */
  jitter?: number;
  /** The pauses after each failure, instead of the backoff. The last pause repeats. */
  delaysMs?: readonly number[];
  /** Bounds the jobs that are leased at once in a partition. */
  maxInFlight?: number;
  maxInFlightPerConsumer?: number;
  maxInFlightPerKey?: number;
  singleActiveConsumer?: boolean;
  /** The age at which a lease is recorded, and so outlives the group's home. */
  recordAfterMs?: number;
  /** The queue to which dead letters move. It must exist. */
  deadLetterQueue?: string;
  /** Makes a new group skip the messages that the queue holds. */
  startLatest?: boolean;
  /** Lets one receive get several messages of a key. The queue must have key order. */
  keyBatches?: boolean;
  unlimitedAttempts?: boolean;
  /** Makes a dead letter only when a receive would get the job after its last attempt. */
  deadAtReceive?: boolean;
  /** Prefers keys with few jobs in flight. The queue must not have key order. */
  fair?: boolean;
  rate?: Rate;
  ratePerKey?: Rate;
  /** Chooses the messages that any clause matches, such as "kind=order.*,region=eu|us". It only widens a filter. */
  filter?: readonly string[];
  /** Lets filter narrow the filter of a group that exists. An old version of the program then does so too. */
  replaceFilter?: boolean;
}

/** At most count deliveries in each period. */
export interface Rate {
  count: number;
  periodMs: number;
  /** How many jobs may go at once after a pause. */
  burst?: number;
}

/** When a schedule enqueues its job. */
export interface ScheduleSpec extends Pick<MessageOptions, "headers" | "priority" | "ttlMs"> {
  /** Five fields, such as "30 2 * * mon-fri", or a word such as "@daily". */
  cron?: string;
  /** An interval of whole seconds, instead of cron. */
  everyMs?: number;
  /** A time zone, such as "Europe/Berlin". Defaults to UTC. */
  zone?: string;
  /** Which of the runs that an outage has missed are made up for. Defaults to "latest". */
  missed?: "latest" | "all" | "none";
  /** Skips a run while an earlier job of the schedule is not finished. */
  skipIfPending?: boolean;
}

export interface Declaration {
  method: "EnsureQueue" | "EnsureGroup" | "EnsureSchedule";
  queue: string;
  name: string;
  request: wire.EnsureQueueRequest | wire.EnsureGroupRequest | wire.EnsureScheduleRequest;
}

/** Checks an option, and returns it in the unit of the protocol. The hosts check the exact bounds. */
type Reader<T> = (field: string, value: T) => T;
type Readers<Spec> = { [Name in keyof Spec]-?: Reader<NonNullable<Spec[Name]>> };

const count: Reader<number> = (field, value) => checkInteger(field, value, 1, 2 ** 32 - 1);
const amount: Reader<number> = (field, value) => checkInteger(field, value, 1, Number.MAX_SAFE_INTEGER);
const text: Reader<string> = (field, value) => checkText(field, value, 8192);
const permille = (min: number, max: number) => (field: string, value: number) =>
  Math.round(1000 * checkNumber(field, value, min, max));

export function flag(field: string, value: boolean): boolean {
  if (typeof value === "boolean") return value;
  throw invalid(`${field}: use true or false`);
}

function listOf<T>(reader: Reader<T>): Reader<readonly T[]> {
  return (field, list) => {
    if (!Array.isArray(list)) throw invalid(`${field}: pass an array`);
    return Array.from(list, (value, i) => reader(`${field}[${i}]`, value));
  };
}

function rate(field: string, value: Rate): Rate {
  checkFields(field, value, ["count", "periodMs", "burst"]);
  return {
    count: count(`${field}.count`, value.count),
    periodMs: amount(`${field}.periodMs`, value.periodMs),
    burst: value.burst === undefined ? undefined : count(`${field}.burst`, value.burst),
  };
}

const QUEUE: Readers<QueueSpec> = {
  partitions: count,
  replicas: count,
  witnesses: (field, value) => checkInteger(field, value, 0, 255),
  keyOrder: flag,
  strictSequence: flag,
  strictDurability: flag,
  maxBodyBytes: count,
  maxBytes: amount,
  maxMessages: amount,
  dropOldest: flag,
  ttlMs: amount,
  maxDelayMs: amount,
  dedupWindowMs: amount,
  log: flag,
  retainAgeMs: amount,
  retainBytes: amount,
  retainMessages: amount,
  keepUnmatchedMs: amount,
  keepUnmatchedBytes: amount,
};

const GROUP: Readers<GroupSpec> = {
  leaseMs: amount,
  maxAttempts: count,
  backoffMs: amount,
  backoffFactor: permille(1, 100),
  backoffCapMs: amount,
  jitter: permille(0.001, 1),
  delaysMs: listOf((field, value) => checkInteger(field, value, 0, Number.MAX_SAFE_INTEGER)),
  maxInFlight: count,
  maxInFlightPerConsumer: count,
  maxInFlightPerKey: count,
  singleActiveConsumer: flag,
  recordAfterMs: amount,
  deadLetterQueue: checkName,
  startLatest: flag,
  keyBatches: flag,
  unlimitedAttempts: flag,
  deadAtReceive: flag,
  fair: flag,
  rate,
  ratePerKey: rate,
  filter: listOf(text),
  replaceFilter: flag,
};

const SCHEDULE: Readers<Omit<ScheduleSpec, keyof MessageOptions>> = {
  cron: text,
  everyMs: amount,
  zone: text,
  missed(field, value) {
    if (["latest", "all", "none"].includes(value)) return value;
    throw invalid(`${field}: use "latest", "all" or "none"`);
  },
  skipIfPending: flag,
};

/** Returns the checked options that have a reader. The options may also have the other fields. */
function readSpec<Spec extends object>(options: Spec, readers: Readers<Spec>, ...others: string[]): Spec {
  const names = Object.keys(readers) as (keyof Spec & string)[];
  checkFields("options", options, [...names, ...others, "lazy", "timeoutMs", "signal"] as (keyof Spec)[]);
  const spec = {} as Spec;
  for (const name of names) {
    const value = options[name];
    if (value !== undefined) spec[name] = (readers[name] as unknown as Reader<typeof value>)(name, value);
  }
  return spec;
}

export function queueDeclaration(name: string, given: QueueSpec): Declaration {
  const { partitions, replicas, witnesses, keyOrder, dropOldest, strictDurability, log, ...rest } = readSpec(
    given,
    QUEUE,
  );
  const { dedupWindowMs, retainAgeMs, ...same } = rest;
  if (witnesses && !replicas) throw invalid("witnesses: set replicas too, such as 2 replicas with 1 witness");
  const options: wire.QueueOptions = {
    ...same,
    ordering: keyOrder ? "ORDERING_KEY" : undefined,
    overflow: dropOldest ? "OVERFLOW_DROP_OLDEST" : undefined,
    durability: strictDurability ? "DURABILITY_STRICT" : undefined,
    mode: log ? "QUEUE_MODE_LOG" : undefined,
    dedupMs: dedupWindowMs,
    retainMs: retainAgeMs,
  };
  const request = { name: checkName("queue", name), options, partitions, replicas, witnesses };
  return { method: "EnsureQueue", queue: name, name, request };
}

export function groupDeclaration(queue: string, name: string, given: GroupSpec): Declaration {
  const { backoffMs, backoffFactor, jitter, delaysMs, filter, replaceFilter, ...rest } = readSpec(given, GROUP);
  const { rate, ratePerKey, maxInFlightPerKey, startLatest, ...same } = rest;
  const config: wire.GroupConfig = {
    ...same,
    backoffBaseMs: backoffMs,
    backoffFactorPermille: backoffFactor,
    jitterPermille: jitter,
    delaysMs: delaysMs?.slice(),
    limits: rate || ratePerKey || maxInFlightPerKey ? { rate, ratePerKey, maxInFlightPerKey } : undefined,
    filter: filter?.length ? { text: filter.slice() } : undefined,
  };
  const start = startLatest ? { at: "latest" } : undefined;
  const request = { queue: checkName("queue", queue), name: groupName(name), config, start, replaceFilter };
  return { method: "EnsureGroup", queue, name, request };
}

export function scheduleDeclaration(
  queue: string,
  name: string,
  given: ScheduleSpec & { kind: string; payload: unknown },
  codec: Codec,
): Declaration {
  const { missed, ...timing } = readSpec(
    given as ScheduleSpec,
    SCHEDULE,
    "kind",
    "payload",
    "headers",
    "priority",
    "ttlMs",
  );
  if (!timing.cron === !timing.everyMs) throw invalid("cron and everyMs: set exactly one of them");
  const job = encodeJob(codec, "", given.kind, given.payload, given).wire;
  const spec: wire.ScheduleSpec = {
    ...timing,
    missed: missed && `MISSED_${missed.toUpperCase()}`,
    body: job.body,
    headers: job.headers,
    priority: job.priority,
    ttlMs: job.ttlMs,
  };
  const request = { queue: checkName("queue", queue), name: checkName("name", name), spec };
  return { method: "EnsureSchedule", queue, name, request };
}

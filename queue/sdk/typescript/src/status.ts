// What TierQ.getJob and TierQ.cancelJob return.
import { invalid, unavailable } from "./errors.js";
import { decodeHeaders, decodeText } from "./job.js";
import type * as wire from "./wire.js";
import { KIND_HEADER } from "./wire.js";

const STATES = ["ready", "in_flight", "retrying", "delayed", "blocked", "dead", "finished", "moved"] as const;
const OUTCOMES = ["failed", "rejected", "expired", "lost", "unhandled"] as const;
const CANCEL_OUTCOMES = ["cancelled", "running", "finished"] as const;

/** "running" means that a handler has the job, and goes on. "finished" means that the job had ended already. */
export type CancelOutcome = (typeof CANCEL_OUTCOMES)[number];

/** "unknown" stands for a state that only a newer package knows. */
export type JobState = (typeof STATES)[number] | "unknown";

/** "lost" and "unhandled" use no attempt. "unknown" stands for an outcome that only a newer package knows. */
export type AttemptOutcome = (typeof OUTCOMES)[number] | "unknown";

/** What has become of a job. */
export interface JobStatus {
  readonly id: string;
  readonly queue: string;
  readonly partition: number;
  /** A 64-bit number, in decimal. */
  readonly address: string;
  /** Sums up the groups: a job that is dead in one group is "dead". */
  readonly state: JobState;
  /** As in Job, or "" if the message is no longer stored. */
  readonly idempotencyKey: string;
  /** Undefined if the message is no longer stored. */
  readonly message: StoredMessage | undefined;
  /** The groups that were given the job, by name. */
  readonly groups: Readonly<Record<string, JobInGroup>>;
  /** The deliveries that did not succeed, oldest first. A finished job has none. */
  readonly history: readonly Attempt[];
  /** How many entries the history has dropped because of its limits. */
  readonly historyOmitted: number;
  /** The ids that the job has got by moving, for example to a dead-letter queue. */
  readonly movedTo: readonly string[];
  /** Whether a "finished" job is so old that it may have moved instead. */
  readonly movesForgotten: boolean;
  /** For a job that has moved, its status in each place where it is now or has finished. */
  readonly current: readonly JobStatus[];
}

/** The content of a job. The key and the headers are decoded as in Job. */
export interface StoredMessage {
  readonly kind: string;
  /** JSON.parse(new TextDecoder().decode(body)) is the payload. */
  readonly body: Uint8Array;
  readonly key: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly priority: number;
  readonly publishedAt: Date;
  readonly due: Date | undefined;
  readonly expiresAt: Date | undefined;
}

/** The state of a job in one group. */
export interface JobInGroup {
  readonly group: string;
  readonly state: JobState;
  /** How many attempts the job has used. */
  readonly attempts: number;
  /** Why the last attempt has failed, or "". */
  readonly reason: string;
  /** The end of the backoff of a retrying job. */
  readonly notBefore: Date | undefined;
  /** The consumer that has leased the job, or "". */
  readonly consumer: string;
  /** The new id of a moved job, or "". */
  readonly movedTo: string;
  /** Whether the job was lost in repeated crashes of workers, and is delivered apart from other such jobs. */
  readonly suspect: boolean;
  /** Since when no handler has been able to start the job. */
  readonly unhandledSince: Date | undefined;
}

/** One delivery that did not succeed. */
export interface Attempt {
  /** The number that the handler saw. It repeats after an outcome that uses no attempt. */
  readonly attempt: number;
  readonly outcome: AttemptOutcome;
  readonly startedAt: Date | undefined;
  readonly durationMs: number;
  readonly consumer: string;
  /** One line about the error. */
  readonly reason: string;
  /** The error's causes and stack, as the worker has sent them. */
  readonly detail: string;
  readonly queue: string;
  readonly group: string;
}

export function checkId(id: string): string {
  if (typeof id === "string" && /^[\w.-]{1,80}\/\d{1,20}\/\d{1,20}(@\d{1,20})?$/.test(id)) return id;
  throw invalid("id: use QUEUE/PARTITION/ADDRESS, such as mail/0/17");
}

export function decodeStatus(job: wire.Job = {}, current: wire.Job[] = []): JobStatus {
  const groups: Record<string, JobInGroup> = Object.create(null);
  for (const group of (job.groups ?? []).map(decodeGroup)) groups[group.group] = group;
  return {
    id: job.id ?? "",
    queue: job.queue ?? "",
    partition: job.partition ?? 0,
    address: job.address ?? "0",
    state: nameOf(STATES, "JOB_STATE", job.state),
    idempotencyKey: job.idempotencyKey ?? "",
    message: job.message && decodeMessage(job.message),
    groups,
    history: (job.history ?? []).map(decodeAttempt),
    historyOmitted: job.historyOmitted ?? 0,
    movedTo: job.movedTo ?? [],
    movesForgotten: job.movesForgotten ?? false,
    current: current.map((place) => decodeStatus(place)),
  };
}

export function decodeCancel({ outcome }: wire.CancelJobResponse): CancelOutcome {
  const name = nameOf(CANCEL_OUTCOMES, "CANCEL_OUTCOME", outcome);
  if (name === "unknown") throw unavailable("the host's answer is unknown to this package: upgrade it", "maybe");
  return name;
}

function decodeMessage(message: wire.BrowsedMessage): StoredMessage {
  const headers = decodeHeaders(message.headers);
  return {
    kind: headers[KIND_HEADER] ?? "",
    body: Buffer.from(message.body ?? "", "base64"),
    key: decodeText(message.key),
    headers,
    priority: message.priority ?? 0,
    publishedAt: new Date(Number(message.publishedUnixMs ?? 0)),
    due: dateOf(message.visibleUnixMs),
    expiresAt: dateOf(message.expiresUnixMs),
  };
}

function decodeGroup(group: wire.JobInGroup): JobInGroup {
  return {
    group: group.group ?? "",
    state: nameOf(STATES, "JOB_STATE", group.state),
    attempts: group.attempts ?? 0,
    reason: group.reason ?? "",
    notBefore: dateOf(group.notBeforeUnixMs),
    consumer: group.consumer ?? "",
    movedTo: group.movedTo ?? "",
    suspect: group.suspect ?? false,
    unhandledSince: dateOf(group.unhandledSinceUnixMs),
  };
}

function decodeAttempt(attempt: wire.Attempt): Attempt {
  return {
    attempt: attempt.attempt ?? 0,
    outcome: nameOf(OUTCOMES, "ATTEMPT_OUTCOME", attempt.outcome),
    startedAt: dateOf(attempt.startedUnixMs),
    durationMs: Number(attempt.durationMs ?? 0),
    consumer: attempt.consumer ?? "",
    reason: attempt.reason ?? "",
    detail: attempt.detail ?? "",
    queue: attempt.queue ?? "",
    group: attempt.group ?? "",
  };
}

function nameOf<Name extends string>(names: readonly Name[], prefix: string, value?: string): Name | "unknown" {
  return names.find((name) => `${prefix}_${name.toUpperCase()}` === value) ?? "unknown";
}

function dateOf(unixMs: string | undefined): Date | undefined {
  return unixMs ? new Date(Number(unixMs)) : undefined;
}

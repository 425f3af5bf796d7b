// The parts of tierq.v1 that this package uses, in protobuf's JSON form: bytes are base64, a host sends 64-bit numbers
// as strings, and zero values are absent. A test compares each interface with the message of the same name.

export interface ErrorDetail {
  name?: string;
  text?: string;
  effect?: string;
  class?: string;
  retryAfterMs?: number;
}

export interface Header {
  name: string;
  value?: string;
}

export interface OutMessage {
  body: string;
  headers: Header[];
  key?: string;
  dedupId: string;
  delayMs?: number;
  dueUnixMs?: number;
  ttlMs?: number;
  priority?: number;
}

export interface PublishRequest {
  queue: string;
  messages: OutMessage[];
  atomic: boolean;
}

export interface PublishResult {
  code?: number;
  name?: string;
  text?: string;
  effect?: string;
  class?: string;
  address?: string;
  partition?: number;
  duplicate?: boolean;
}

export interface PublishResponse {
  results: PublishResult[];
}

export interface LocateQueueRequest {
  name: string;
}

export interface LocateQueueResponse {
  ordering?: string;
  partitions?: Partition[];
}

export interface Partition {
  number?: number;
}

export interface ReceiveRequest {
  queue: string;
  group: string;
  consumer: string;
  maxMessages: number;
  waitMs: number;
  leaseMs?: number;
  forward: boolean;
  onePerKey: boolean;
}

export interface Message {
  address: string;
  partition?: number;
  receipt: string;
  body?: string;
  headers?: Header[];
  key?: string;
  attempt?: number;
  round?: number;
  priority?: number;
  publishedUnixMs?: string;
  leaseMs?: string;
  lastFailure?: string;
  maxInFlightPerKey?: number;
  idempotencyKey?: string;
}

export interface ReceiveResponse {
  messages?: Message[];
  maxAttempts?: number;
  warning?: string;
}

/** The fields that all calls about receipts share. */
export interface Receipts {
  queue: string;
  group: string;
  receipts: string[];
  forward: boolean;
  acrossHomes: boolean;
}

export interface AckRequest extends Receipts {
  late: boolean;
}

export interface NackRequest extends Receipts {
  reason: string;
  delayMs?: number;
  detail?: string;
  worker?: string;
}

export interface ReleaseRequest extends Receipts {
  delayMs?: number;
  hold?: string;
  leaving?: string;
  unsent?: boolean;
  reason?: string;
  giveUpAfterMs?: number;
  worker?: string;
}

export interface RejectRequest extends Receipts {
  reason: string;
  detail?: string;
  worker?: string;
}

export interface ExtendRequest extends Receipts {
  leaseMs: number;
}

export interface SettleResult {
  code?: number;
  name?: string;
  text?: string;
  effect?: string;
  class?: string;
  warning?: string;
  leaseMs?: string;
}

export interface SettleResponse {
  results: SettleResult[];
}

export interface GetJobRequest {
  id: string;
}

export interface GetJobResponse {
  job?: Job;
  current?: Job[];
}

export interface Job {
  id?: string;
  queue?: string;
  partition?: number;
  address?: string;
  state?: string;
  idempotencyKey?: string;
  message?: BrowsedMessage;
  groups?: JobInGroup[];
  history?: Attempt[];
  historyOmitted?: number;
  movedTo?: string[];
  movesForgotten?: boolean;
}

export interface BrowsedMessage {
  body?: string;
  headers?: Header[];
  key?: string;
  priority?: number;
  publishedUnixMs?: string;
  visibleUnixMs?: string;
  expiresUnixMs?: string;
}

export interface JobInGroup {
  group?: string;
  state?: string;
  attempts?: number;
  reason?: string;
  notBeforeUnixMs?: string;
  consumer?: string;
  movedTo?: string;
  suspect?: boolean;
  unhandledSinceUnixMs?: string;
}

export interface Attempt {
  attempt?: number;
  outcome?: string;
  startedUnixMs?: string;
  durationMs?: string;
  consumer?: string;
  reason?: string;
  detail?: string;
  queue?: string;
  group?: string;
}

export interface CancelJobRequest {
  id: string;
  interrupt: boolean;
}

export interface CancelJobResponse {
  outcome?: string;
}

export interface EnsureQueueRequest {
  name: string;
  options: QueueOptions;
  partitions?: number;
  replicas?: number;
  witnesses?: number;
}

export interface QueueOptions {
  ordering?: string;
  overflow?: string;
  durability?: string;
  mode?: string;
  strictSequence?: boolean;
  maxBodyBytes?: number;
  maxBytes?: number;
  maxMessages?: number;
  ttlMs?: number;
  maxDelayMs?: number;
  dedupMs?: number;
  retainMs?: number;
  retainBytes?: number;
  retainMessages?: number;
  keepUnmatchedMs?: number;
  keepUnmatchedBytes?: number;
}

/** The answers for a group and a schedule have the same field. */
export interface EnsureQueueResponse {
  warnings?: string[];
}

export interface EnsureGroupRequest {
  queue: string;
  name: string;
  config: GroupConfig;
  start?: Start;
  replaceFilter?: boolean;
}

export interface GroupConfig {
  leaseMs?: number;
  maxAttempts?: number;
  backoffBaseMs?: number;
  backoffFactorPermille?: number;
  backoffCapMs?: number;
  jitterPermille?: number;
  maxInFlight?: number;
  maxInFlightPerConsumer?: number;
  recordAfterMs?: number;
  delaysMs?: number[];
  deadLetterQueue?: string;
  singleActiveConsumer?: boolean;
  keyBatches?: boolean;
  unlimitedAttempts?: boolean;
  deadAtReceive?: boolean;
  fair?: boolean;
  limits?: Limits;
  filter?: Filter;
}

export interface Limits {
  rate?: Rate;
  ratePerKey?: Rate;
  maxInFlightPerKey?: number;
}

export interface Rate {
  count: number;
  periodMs: number;
  burst?: number;
}

export interface Filter {
  text: string[];
}

export interface Start {
  at: string;
}

export interface EnsureScheduleRequest {
  queue: string;
  name: string;
  spec: ScheduleSpec;
}

export interface ScheduleSpec {
  cron?: string;
  zone?: string;
  missed?: string;
  everyMs?: number;
  priority?: number;
  ttlMs?: number;
  skipIfPending?: boolean;
  body: string;
  headers: Header[];
}

type Call<Method, Request> = { method: Method } & Omit<Request, keyof Receipts>;

/** A call about receipts, without the fields that all these calls share. */
export type Settle =
  | Call<"Ack", AckRequest>
  | Call<"Nack", NackRequest>
  | Call<"Release", ReleaseRequest>
  | Call<"Reject", RejectRequest>
  | Call<"Extend", ExtendRequest>;

/** The limit on the messages of a receive, and on the receipts of a settle. */
export const MAX_RECEIPTS = 1000;
export const KIND_HEADER = "kind";

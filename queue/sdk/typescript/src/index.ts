export { type CallOptions, type NewJob, TierQ } from "./client.js";
export { type Effect, TierQError } from "./errors.js";
export { type Handler, type Handlers, type Job, testJob } from "./job.js";
export type { Message, MessageOptions } from "./message.js";
export { Hold, type HoldScope, Reject, Release, Retry } from "./outcomes.js";
export { BatchError, type Published, type RequestOptions } from "./publish.js";
export type { ClientOptions, TlsOptions } from "./settings.js";
export type { Attempt, AttemptOutcome, JobInGroup, JobState, JobStatus, StoredMessage } from "./status.js";
export type { Logger, WorkOptions } from "./work-options.js";

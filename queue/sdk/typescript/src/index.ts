export { type CallOptions, type CancelOptions, type EnsureOptions, type NewJob, TierQ } from "./client.js";
export { type Effect, TierQError } from "./errors.js";
export { type Handler, type Handlers, type Job, testJob } from "./job.js";
export { defineHandler, type KindOptions, type Validator } from "./kind.js";
export type { Logger } from "./logger.js";
export type { Message, MessageOptions } from "./message.js";
export type { Enqueue, EnqueuedMessage, EnqueueMiddleware, Middleware, RefusedSettle } from "./middleware.js";
export { Hold, type HoldScope, Reject, Release, Retry } from "./outcomes.js";
export type { Json } from "./payload.js";
export { BatchError, type Published, type RequestOptions } from "./publish.js";
export type { ClientOptions, TlsOptions } from "./settings.js";
export type { GroupSpec, QueueSpec, Rate, ScheduleSpec } from "./specs.js";
export type {
  Attempt,
  AttemptOutcome,
  CancelOutcome,
  JobInGroup,
  JobState,
  JobStatus,
  StoredMessage,
} from "./status.js";
export { type JobOutcome, outcomeOf } from "./verdict.js";
export type { WorkOptions } from "./work-options.js";
export type { WorkerHandle } from "./worker.js";

// The entry point tierq/sentry. It imports no SDK, because each of Sentry's packages brings its own copy of the core,
// and a copy of another version would not see the application's client.
import { invalid } from "../errors.js";
import type { Job } from "../job.js";
import type { Middleware } from "../middleware.js";
import type { JobOutcome } from "../verdict.js";
import { observe } from "./observe.js";

/** The exports of @sentry/node, or of a package that builds on it, such as @sentry/nestjs. */
export interface SentrySdk {
  withIsolationScope<T>(callback: (scope: SentryScope) => T): T;
  captureException(error: unknown, hint: { mechanism: { type: string; handled: boolean } }): unknown;
}

export interface SentryScope {
  clearBreadcrumbs(): unknown;
  setTags(tags: Record<string, string>): unknown;
  setContext(name: string, context: Record<string, unknown>): unknown;
  setTransactionName(name: string): unknown;
}

/**
 * Returns a worker's middleware that gives each job its own scope, and sends one event when a job becomes a dead
 * letter. If the job has no known limit of attempts, each failure is an event. Events have no payload and no key.
 */
export function reportFailures(sentry: SentrySdk): Middleware {
  if (typeof sentry?.withIsolationScope !== "function" || typeof sentry.captureException !== "function") {
    throw invalid('reportFailures: pass the SDK, from import * as Sentry from "@sentry/node"');
  }
  return (job, next) =>
    sentry.withIsolationScope((scope) => {
      describeJob(scope, job);
      return observe(job, next, (outcome, error) => {
        if (isEvent(job, outcome)) sentry.captureException(error, { mechanism: { type: "tierq", handled: false } });
      });
    });
}

/** The scope is a copy of the one in which the worker has started. Its tags stay, and its breadcrumbs do not. */
function describeJob(scope: SentryScope, { id, queue, group, kind, attempt, maxAttempts }: Job): void {
  scope.clearBreadcrumbs();
  scope.setTransactionName(`${queue} ${kind}`);
  scope.setTags({ "tierq.job": id, "tierq.kind": kind, "tierq.queue": queue, "tierq.group": group });
  scope.setContext("tierq", { id, queue, group, kind, attempt, maxAttempts });
}

function isEvent(job: Job, outcome: JobOutcome): boolean {
  return outcome === "reject" || (outcome === "nack" && (job.lastAttempt || job.maxAttempts === undefined));
}

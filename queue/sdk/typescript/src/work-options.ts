import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import {
  checkFields,
  checkInteger,
  checkKind,
  checkName,
  checkNumber,
  checkObject,
  checkSignal,
  checkText,
  checkTimeout,
  groupName,
} from "./check.js";
import { invalid } from "./errors.js";
import type { Handler, Handlers } from "./job.js";
import { type KindOptions, optionsOf } from "./kind.js";
import { type Log, type Logger, logTo } from "./logger.js";
import { checkMiddleware, type Middleware } from "./middleware.js";
import type { Codec } from "./payload.js";
import { HOUR_MS, MAX_LEASE_MS, YEAR_MS } from "./time.js";

export interface WorkOptions<Jobs = Record<string, unknown>> {
  /** The consumer group, which must exist. Defaults to the group $default. */
  group?: string;
  /** How many jobs run at once, up to 10,000. Defaults to 1. */
  concurrency?: number;
  /** Stops the worker gracefully. Without a signal, SIGINT and SIGTERM do that. */
  signal?: AbortSignal;
  /** How long a handler may run before job.signal aborts: up to 12 h, or Infinity. Defaults to 1 minute. */
  timeoutMs?: number;
  /** Replaces timeoutMs, and the limit of defineHandler, for some kinds. */
  timeoutMsByKind?: { readonly [Kind in keyof Jobs]?: number };
  /** How long running jobs may go on after a stop. Defaults to 25 s. */
  drainMs?: number;
  /** Replaces the group's lease: 1 s to 12 h. */
  leaseMs?: number;
  /** When a job without a handler comes again. Such a delivery uses no attempt. Defaults to 5 s. */
  unknownKindDelayMs?: number;
  /** How long a job may find no handler before it becomes a dead letter. Defaults to 24 h. */
  unknownKindTimeoutMs?: number;
  /** The number of stuck handlers at which the worker fails. Defaults to twice the concurrency, and at least 10. */
  maxStuck?: number;
  /** The name in `tierq group consumers`. Defaults to the machine's name, the process id and a random part. */
  consumer?: string;
  /** Gets failed jobs and trouble with the fleet. Defaults to the client's logger. */
  logger?: Logger;
  /** Wraps each job that has a handler. The first is the outermost. */
  middleware?: readonly Middleware[];
}

/** The options that the lease thread needs. */
export interface Subscription {
  queue: string;
  group: string;
  consumer: string;
  /** The machine's name and the process id. */
  worker: string;
  concurrency: number;
  drainMs: number;
  leaseMs?: number;
}

export interface Route extends KindOptions {
  handler: Handler;
  timeoutMs: number;
}

export interface WorkConfig {
  subscription: Subscription;
  routes: Map<string, Route>;
  middleware: Middleware[];
  unknownKindDelayMs: number;
  unknownKindTimeoutMs: number;
  maxStuck: number;
  signal?: AbortSignal;
  codec: Codec;
  log: Log;
}

const FIELDS = [
  "group",
  "concurrency",
  "signal",
  "timeoutMs",
  "timeoutMsByKind",
  "drainMs",
  "leaseMs",
  "unknownKindDelayMs",
  "unknownKindTimeoutMs",
  "maxStuck",
  "consumer",
  "logger",
  "middleware",
] as const;

export function readWorkOptions<Jobs>(
  queue: string,
  options: WorkOptions<Jobs>,
  handlers: Handlers<Jobs>,
  codec: Codec,
  defaultLogger: Logger | undefined,
): WorkConfig {
  checkFields("options", options, FIELDS);
  const { group = "$default", concurrency = 1, drainMs = 25_000, leaseMs, unknownKindDelayMs = 5000 } = options;
  const worker = `${hostname().slice(0, 60)}-${process.pid}`;
  const { consumer = `${worker}-${randomUUID().slice(0, 8)}` } = options;
  return {
    subscription: {
      queue: checkName("queue", queue),
      group: groupName(group),
      consumer: checkText("consumer", consumer, 80),
      worker,
      concurrency: checkInteger("concurrency", concurrency, 1, 10_000),
      drainMs: checkNumber("drainMs", drainMs, 0, MAX_LEASE_MS),
      leaseMs: leaseMs === undefined ? undefined : checkInteger("leaseMs", leaseMs, 1000, MAX_LEASE_MS),
    },
    routes: routesOf(options as WorkOptions, handlers),
    middleware: checkMiddleware(options.middleware ?? []),
    unknownKindDelayMs: checkNumber("unknownKindDelayMs", unknownKindDelayMs, 0, YEAR_MS),
    unknownKindTimeoutMs: checkNumber("unknownKindTimeoutMs", options.unknownKindTimeoutMs ?? 24 * HOUR_MS, 1, YEAR_MS),
    maxStuck: checkInteger("maxStuck", options.maxStuck ?? Math.max(10, 2 * concurrency), 1, 1_000_000),
    signal: checkSignal(options.signal),
    codec,
    log: logTo(options.logger ?? defaultLogger, { queue, group }),
  };
}

function routesOf({ timeoutMs = 60_000, timeoutMsByKind = {} }: WorkOptions, handlers: object): Map<string, Route> {
  checkObject("handlers", handlers);
  checkFields("timeoutMsByKind", timeoutMsByKind, Object.keys(handlers));
  checkTimeout("timeoutMs", timeoutMs);
  const timeouts = new Map(Object.entries(timeoutMsByKind));
  const routes = new Map<string, Route>();
  for (const [kind, handler] of Object.entries(handlers)) {
    checkKind("handlers: a kind", kind);
    if (typeof handler !== "function") throw invalid(`handlers.${kind}: pass a function`);
    const options = optionsOf(handler);
    const limit = checkTimeout(`timeoutMsByKind.${kind}`, timeouts.get(kind) ?? options.timeoutMs ?? timeoutMs);
    routes.set(kind, { ...options, handler: handler.bind(handlers), timeoutMs: limit });
  }
  if (routes.size === 0) throw invalid("handlers: add a function for each kind, such as { welcome(job) {} }");
  return routes;
}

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
} from "./check.js";
import { invalid } from "./errors.js";
import type { Handler, Handlers } from "./job.js";
import { checkMiddleware, type Middleware } from "./middleware.js";
import { HOUR_MS, YEAR_MS } from "./time.js";

export type LogFields = Record<string, string | number>;

/** console fits this interface. */
export interface Logger {
  warn(message: string, fields: LogFields): void;
  error(message: string, fields: LogFields): void;
}

export interface WorkOptions<Jobs = Record<string, unknown>> {
  /** The consumer group, which must exist. Defaults to the group $default. */
  group?: string;
  /** How many jobs run at once, up to 10,000. Defaults to 1. */
  concurrency?: number;
  /** Stops the worker gracefully. Without a signal, SIGINT and SIGTERM do that. */
  signal?: AbortSignal;
  /** How long a handler may run before job.signal aborts: up to 12 h, or Infinity. Defaults to 1 minute. */
  timeoutMs?: number;
  /** Replaces timeoutMs for some kinds. */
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
  /** Gets failed jobs and trouble with the fleet. Defaults to lines on stderr. */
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

export interface Route {
  handler: Handler;
  attempts?: number;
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
  log(level: keyof Logger, message: string, fields: LogFields): void;
}

const MAX_LEASE_MS = 12 * HOUR_MS;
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

export function readWorkOptions<Jobs>(queue: string, options: WorkOptions<Jobs>, handlers: Handlers<Jobs>): WorkConfig {
  checkFields("options", options, FIELDS);
  const { group = "$default", concurrency = 1, drainMs = 25_000, leaseMs, unknownKindDelayMs = 5000 } = options;
  const worker = `${hostname().slice(0, 60)}-${process.pid}`;
  const { consumer = `${worker}-${randomUUID().slice(0, 8)}` } = options;
  return {
    subscription: {
      queue: checkName("queue", queue),
      group: group === "" || group === "$default" ? "" : checkName("group", group),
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
    log: logTo(options.logger ?? { warn: printLine, error: printLine }, { queue, group }),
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
    const limit = checkTimeout(`timeoutMsByKind.${kind}`, timeouts.get(kind) ?? timeoutMs);
    routes.set(kind, { handler: handler.bind(handlers), timeoutMs: limit });
  }
  if (routes.size === 0) throw invalid("handlers: add a function for each kind, such as { welcome(job) {} }");
  return routes;
}

function checkTimeout(field: string, ms: number): number {
  return ms === Infinity ? ms : checkNumber(field, ms, 1, MAX_LEASE_MS);
}

function logTo(logger: Logger, common: LogFields): WorkConfig["log"] {
  if (typeof logger.warn !== "function" || typeof logger.error !== "function") {
    throw invalid("logger: pass an object with the methods warn and error");
  }
  return (level, message, fields) => {
    const entry = [`tierq: ${message}`, { ...common, ...fields }] as const;
    try {
      logger[level](...entry);
    } catch {
      printLine(...entry); // A broken logger must not keep a job from being settled.
    }
  };
}

function printLine(message: string, fields: LogFields): void {
  console.error("%s %s", message, JSON.stringify(fields).replace(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, "\ufffd"));
}

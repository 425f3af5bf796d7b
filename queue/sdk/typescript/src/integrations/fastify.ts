// The entry point tierq/fastify.
import type { FastifyPluginAsync } from "fastify";
import type { TierQ } from "../client.js";
import { invalid, isTransient, TierQError } from "../errors.js";
import type { Handlers } from "../job.js";
import type { WorkOptions } from "../work-options.js";
import type { WorkerHandle } from "../worker.js";

/** The server has the list, because all of an application's plugins, and all copies of this package, share it. */
const WORKERS = Symbol.for("tierq.workers");

type Server = { [WORKERS]?: { queue: string; worker: WorkerHandle }[] };

/**
 * Returns a plugin with the arguments of TierQ.work. The worker starts when the server listens, and logs to app.log.
 * app.close() drains it before the onClose hooks of earlier plugins run. Bad options fail the server's start.
 */
export function workerPlugin<Jobs extends object>(
  tq: TierQ<Jobs>,
  queue: string,
  options: NoInfer<WorkOptions<Jobs>>,
  handlers: NoInfer<Handlers<Jobs>>,
): FastifyPluginAsync {
  if (typeof tq?.startWorker !== "function") {
    throw invalid("workerPlugin: pass a client first, as in app.register(workerPlugin(tq, queue, options, handlers))");
  }
  return async function tierq(app) {
    // Fastify's default logger has no level and drops every line, so a worker would fail without a word.
    const logger = options?.logger ?? (app.log.level === undefined ? undefined : app.log);
    const start = (changes?: WorkOptions<Jobs>) => tq.startWorker(queue, { ...options, logger, ...changes }, handlers);
    let worker = start({ signal: AbortSignal.abort() }); // This only checks the options.
    // The hook onListen would only log an error of the start, and misses a call of app.server.listen.
    app.server.once("listening", () => {
      worker = start();
      const server = app.server as Server;
      server[WORKERS] = [...(server[WORKERS] ?? []), { queue, worker }];
    });
    // Jobs and requests drain together. preClose does not wait, because Fastify gives that hook only 10 s.
    app.addHook("preClose", async () => void worker.stop());
    app.addHook("onClose", () => worker.stop());
  };
}

/**
 * Throws an error with the status 503 if a worker of this application has ended, or is stopping. A worker that waits
 * for the hosts is healthy, because a restart would not help it.
 */
export function checkWorkers(app: { readonly server: object }): void {
  if (!app?.server) throw invalid("checkWorkers: pass the Fastify instance");
  const down = (app.server as Server)[WORKERS]?.find(({ worker }) => worker.state !== "running");
  if (!down) return;
  // Fastify sends the message to the caller, so only the cause has the details.
  const { state, error } = down.worker;
  const message = `the worker of the queue ${down.queue} has ended: ${error?.code ?? state}`;
  throw Object.assign(new Error(message, { cause: error }), { statusCode: 503 });
}

/**
 * Turns the error of a call in a route into the status 503, or 500 if a retry cannot help. Fastify would otherwise send
 * the host's status, such as 401 or 404, and a message with the host's address to the route's caller.
 */
export function throwServerError(cause: unknown): never {
  if (!(cause instanceof TierQError)) throw cause;
  const error = new Error(`a call to the queue has failed: ${cause.code}`, { cause });
  throw Object.assign(error, { statusCode: isTransient(cause) ? 503 : 500 });
}

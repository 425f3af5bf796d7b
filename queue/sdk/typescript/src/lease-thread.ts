// The one thread that receives, extends and settles for all workers of a process. It runs while it has a worker.
import { Worker as Thread } from "node:worker_threads";
import type { ThreadData } from "./link.js";
import { threadSource } from "./thread-source.js";

interface Shared {
  thread: Thread;
  /** Each worker's function for the thread's death. */
  workers: Set<(cause: unknown) => void>;
}

let current: Shared | undefined;

/** Lets the thread serve a worker until the worker's port closes. The worker must then call the returned function. */
export function joinThread(data: ThreadData, onDeath: (cause: unknown) => void): () => Promise<void> {
  current ??= startThread();
  const shared = current;
  shared.thread.postMessage(data, [data.port]);
  shared.workers.add(onDeath);
  return async () => {
    shared.workers.delete(onDeath);
    if (shared.workers.size > 0) return;
    if (current === shared) current = undefined;
    await shared.thread.terminate();
  };
}

function startThread(): Shared {
  // The application's loaders, preloaded modules and --input-type must not apply to the thread.
  const env = { ...process.env, NODE_OPTIONS: "" };
  const thread = new Thread(threadSource, { eval: true, execArgv: [], env, name: "tierq leases" });
  const shared: Shared = { thread, workers: new Set() };
  const die = (cause: unknown) => {
    if (current === shared) current = undefined;
    for (const onDeath of shared.workers) onDeath(cause);
  };
  thread.on("error", die).on("exit", (status) => die(new Error(`it has exited with status ${status}`)));
  return shared;
}

import { once } from "node:events";
import { setTimeout } from "node:timers/promises";

/** Polls until check returns a truthy value, and returns that value. */
export async function until(what, check) {
  for (const end = Date.now() + 90_000; Date.now() < end; await setTimeout(50)) {
    const value = await check();
    if (value) return value;
  }
  throw new Error(`gave up waiting until ${what}`);
}

export function gate() {
  let open;
  const opened = new Promise((resolve) => {
    open = resolve;
  });
  return { open, opened };
}

export const range = (length) => Array.from({ length }, (_, i) => i);
export const never = () => new Promise(() => {});

/** A handler that runs until it is cancelled. */
export async function untilAborted({ signal }) {
  if (!signal.aborted) await once(signal, "abort");
  throw signal.reason;
}

let queues = 0;

/** Creates a queue with the group "g". The group allows one attempt, so a lost attempt shows as a dead letter. */
export async function createQueue(tq, { config, ...spec } = {}) {
  const queue = `q${++queues}`;
  const call = (service, method, request) => tq.call(service, method, request, { idempotent: true, timeoutMs: 90_000 });
  await call("QueueService", "CreateQueue", { name: queue, ...spec });
  await call("GroupService", "CreateGroup", { queue, name: "g", config: { maxAttempts: 1, ...config } });
  const count = async (name) => {
    const [group] = (await call("GroupService", "ListGroups", { queue })).groups;
    return Number(group[name] ?? group.account?.[name] ?? 0);
  };
  const reach = (name, n) => until(`${queue} has ${name} = ${n}`, async () => (await count(name)) === n);
  return {
    name: queue,
    count,
    reach,
    add: (kind, n = 1, options = {}) =>
      tq.enqueueMany(
        queue,
        range(n).map((payload) => ({ kind, payload, ...options })),
      ),
    /** Returns the outcome and the reason of each failed delivery. */
    history: async ({ id }) => (await tq.getJob(id)).history.map(({ outcome, reason }) => `${outcome}: ${reason}`),
    async deadReasons(n) {
      await reach("dead", n);
      const { deadLetters } = await call("GroupService", "ListDeadLetters", { queue, group: "g" });
      return deadLetters.map((letter) => letter.reason);
    },
  };
}

/** Runs a worker until the test ends. */
export function startWorker(t, tq, queue, options, handlers) {
  const controller = new AbortController();
  const log = [];
  const note = (message, fields) => log.push(`${message} ${JSON.stringify(fields)}`);
  const { signal } = controller;
  const ended = tq.work(queue.name, { group: "g", signal, logger: { warn: note, error: note }, ...options }, handlers);
  const over = ended.catch(() => {});
  const stop = () => {
    controller.abort();
    return ended;
  };
  t.after(async () => {
    controller.abort();
    await over;
    if (t.passed === false) t.diagnostic(log.join("\n"));
  });
  const logs = (pattern) => until(`the worker logs ${pattern}`, () => log.some((line) => pattern.test(line)));
  return { ended, stop, signal, log, logs };
}

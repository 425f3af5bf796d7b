// Compiled against the built declarations, and never run.
import { defineHandler, type Handler, type Handlers, type Job, type Json, type Logger, TierQ } from "tierq";
import { runJob, testJob } from "tierq/testing";

interface Jobs {
  welcome: { to: string };
  resize: { width: number };
}

const tq = new TierQ<Jobs>();
await tq.enqueue("q", "welcome", { to: "ada" });
await tq.work("q", { timeoutMsByKind: { resize: 5 } }, { resize: (job) => job.payload.width.toFixed() });
await new TierQ().work("q", {}, { welcome: (job: Job<Jobs["welcome"]>) => job.payload.to });
const status = await tq.getJob((await tq.enqueue("q", "resize", { width: 1 })).id);
status.history.map((attempt) => attempt.outcome === "lost" && attempt.detail.length);

// @ts-expect-error: no such state
void (status.state === "done");
// @ts-expect-error: an unknown kind
await tq.enqueue("q", "goodbye", { to: "ada" });
// @ts-expect-error: the payload of another kind
await tq.enqueue("q", "welcome", { width: 1 });
// @ts-expect-error: the payload of another kind
await tq.enqueueMany("q", [{ kind: "welcome", payload: { width: 1 } }]);
// @ts-expect-error: the payload of another kind
await tq.work("q", {}, { resize: (job) => job.payload.to });

// A payload has its JSON form, which is the same type if JSON can hold it.
type Remind = { at: Date; list: { at?: Date }[]; describe(): string };
type Tree = { children: Tree[] };
type Value = string | number | null | Value[] | { [name: string]: Value };
type Plain = {
  id: string & { brand: true };
  pair: readonly [1, "a"];
  note?: string;
  tree: Tree;
  value: Value;
  x: unknown;
};
declare const plain: Json<Plain>;
plain satisfies Plain;
const timed = new TierQ<{ remind: Remind; plain: Plain }>();
await timed.work("q", {}, { remind: (job) => job.payload.at.length + (job.payload.list[0].at?.length ?? 0) });
await timed.work("q", {}, { remind: defineHandler({ attempts: 2 }, (job) => job.payload.at.length) });
// @ts-expect-error: a Date arrives as a string
await timed.work("q", {}, { remind: (job) => job.payload.at.getTime() });
// @ts-expect-error: a Date arrives as a string
await timed.work("q", {}, { remind: defineHandler({ attempts: 2 }, (job) => job.payload.at.getTime()) });
// @ts-expect-error: a method does not arrive
await timed.work("q", {}, { remind: (job) => job.payload.describe() });

// A handler may declare the type that was enqueued, also through a generic function.
const ofPayload =
  <T>(run: (payload: T) => void): Handler<T> =>
  (job) =>
    run(job.payload);
await timed.work(
  "q",
  {},
  { remind: (job: Job<Remind>) => new Date(job.payload.at), plain: ofPayload((_: Plain) => {}) },
);
declare const handlers: Handlers<Jobs>;
handlers.resize?.(testJob({ width: 1 }));
handlers.resize satisfies Handler<Jobs["resize"]> | undefined;
export const start = <J extends object>(client: TierQ<J>, all: { [K in keyof J]: Handler<J[K]> }) =>
  client.work("q", {}, all);
await new TierQ().work("q", {}, { any: (job) => job.payload.whatever });
// @ts-expect-error: the payload of another kind
await timed.work("q", {}, { remind: (job: Job<Plain>) => job.id });

// A validator's result is the payload.
type Result = { value: { at: Date }; issues?: undefined } | { issues: { message: string }[] };
declare const schema: { "~standard": { version: 1; validate(value: unknown): Result | Promise<Result> } };
await timed.work("q", {}, { remind: defineHandler({ validator: schema }, (job) => job.payload.at.getTime()) });
defineHandler({ validator: async (value) => String(value), attempts: 2 }, (job) => job.payload.length);
// @ts-expect-error: not in the validator's result
defineHandler({ validator: schema }, (job) => job.payload.to);

await tq.ensureSchedule("q", "s", { cron: "@daily", kind: "resize", payload: { width: 1 }, lazy: true });
// @ts-expect-error: the payload of another kind
await tq.ensureSchedule("q", "s", { cron: "@daily", kind: "welcome", payload: { width: 1 } });
await runJob(tq, { resize: (job) => job.payload.width }, { kind: "resize", payload: { width: 1 } });
// @ts-expect-error: the payload of another kind
await runJob(tq, {}, { kind: "welcome", payload: { width: 1 } });

const note = (_message: string, _fields: Record<string, string | number>) => {};
({ warn: note, error: (_message, { err }) => err instanceof Error }) satisfies Logger;
new TierQ({ encoder: JSON.stringify, decoder: JSON.parse });

// Generic code cannot know the JSON form, and keeps the enqueued type.
export function serve<T extends { id: string }>(client: TierQ<{ k: T }>, run: (payload: T, id: string) => void) {
  return client.work("q", {}, { k: (job) => run(job.payload, job.payload.id) });
}

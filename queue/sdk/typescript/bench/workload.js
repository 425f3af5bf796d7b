// The workload that both benchmark programs share.
export const count = Number(process.argv[2]);
if (!Number.isInteger(count) || count < 1) throw new Error("give the number of jobs as the only argument");

export const queueName = process.env.BENCH_QUEUE;
if (!queueName) throw new Error("set BENCH_QUEUE to the name of the queue");

export const concurrency = 64;
const BATCH = 100;

/** Enqueues the jobs one batch at a time, drains them, and prints both rates. */
export async function measure(enqueue, drain) {
  const start = performance.now();
  for (let sent = 0; sent < count; sent += BATCH) {
    const length = Math.min(BATCH, count - sent);
    await enqueue(Array.from({ length }, (_, i) => ({ id: sent + i, text: "x".repeat(80) })));
  }
  const enqueued = performance.now();
  await drain();
  const rate = (ms) => Math.round((1000 * count) / ms);
  console.log(
    JSON.stringify({ enqueue_per_s: rate(enqueued - start), jobs_per_s: rate(performance.now() - enqueued) }),
  );
}

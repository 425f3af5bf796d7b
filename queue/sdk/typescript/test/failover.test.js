import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { TierQ } from "tierq";
import { startFleet } from "./hosts.js";
import { createQueue, gate, startWorker, until } from "./support.js";

const fleet = await startFleet();
const [first, second] = fleet;
const admin = new TierQ({ addrs: second.addr });
after(() => Promise.all(fleet.map((host) => host.kill())));

/** Starts eight jobs in four partitions through the first host. The jobs run until finish is called. */
async function startLongJobs(t, leaseMs) {
  const q = await createQueue(admin, { partitions: 4, config: { leaseMs, maxAttempts: 5 } });
  await q.add("long", 8);
  const tq = new TierQ({ addrs: [first.addr, second.addr] });
  const end = gate();
  const long = t.mock.fn(() => end.opened);
  const worker = startWorker(t, tq, q, { concurrency: 8, timeoutMs: Infinity }, { long, quick() {} });
  await until("all jobs run", () => long.mock.callCount() === 8);
  return { q, tq, long, worker, finish: end.open };
}

test("jobs outlast their lease while their host is frozen, and start once", async (t) => {
  const leaseMs = 10_000;
  const { q, long, finish } = await startLongJobs(t, leaseMs);
  first.kill("SIGSTOP");
  t.after(() => void first.kill("SIGCONT"));
  finish(setTimeout(1.3 * leaseMs));
  await new TierQ({ addrs: [first.addr, second.addr] }).enqueue(q.name, "quick", 1, { timeoutMs: 90_000 });
  await q.reach("acked", 9);
  assert.equal(long.mock.callCount(), 8);
});

test("jobs that finish while all full hosts are dead are acked after the restart", async (t) => {
  const { q, tq, long, worker, finish } = await startLongJobs(t, 120_000);
  await Promise.all([first.kill(), second.kill()]);
  finish();
  await worker.logs(/cannot receive/);
  await Promise.all([tq.enqueue(q.name, "quick", 1, { timeoutMs: 90_000 }), first.start(), second.start()]);
  await q.reach("acked", 9);
  assert.equal(long.mock.callCount(), 8);
});

// Works on jobs. A job takes its "seconds", and prints its "id".
import { setTimeout as sleep } from "node:timers/promises";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { GroupService } from "./gen/tierq/v1/tierq_pb.js";

const final = [Code.InvalidArgument, Code.NotFound, Code.Unauthenticated, Code.PermissionDenied];
const leaseMs = 10_000n;
const [queue, group] = process.argv.slice(2);
const where = { queue, group, forward: true };
const baseUrl = `http://${process.env.TIERQ_ADDR ?? "localhost:7188"}`;
const groups = createClient(GroupService, createGrpcTransport({ baseUrl, defaultTimeoutMs: 10_000 }));

async function handle(body: Uint8Array): Promise<void> {
  const job = JSON.parse(Buffer.from(body).toString()) as { id: string | number; seconds?: number };
  await sleep((job.seconds ?? 0) * 1000);
  console.log(job.id.toString());
}

async function failed(error: unknown): Promise<undefined> {
  if (final.includes(ConnectError.from(error).code)) throw error;
  console.error(String(error)); // A message that is not acked comes again.
  await sleep(500);
}

for (;;) {
  const answer = await groups.receive({ ...where, maxMessages: 16, waitMs: 5000, leaseMs }).catch(failed);
  const messages = answer?.messages ?? [];
  const receipts = messages.map((message) => message.receipt);
  const extend = () => groups.extend({ ...where, receipts, leaseMs }).catch(failed);
  const extending = setInterval(extend, Number(leaseMs) / 3);
  const jobs = await Promise.allSettled(messages.map((message) => handle(message.body)));
  clearInterval(extending);
  const done = receipts.filter((_, i) => jobs[i].status === "fulfilled");
  if (done.length > 0) await groups.ack({ ...where, receipts: done }).catch(failed);
  for (const [i, job] of jobs.entries()) {
    if (job.status === "fulfilled") continue;
    const reason = String(job.reason).slice(0, 80); // at most 255 bytes
    await groups.nack({ ...where, receipts: [receipts[i]], reason }).catch(failed);
  }
}

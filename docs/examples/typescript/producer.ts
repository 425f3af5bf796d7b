// Publishes jobs from standard input, one JSON object with an "id" on each line.
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { QueueService } from "./gen/tierq/v1/tierq_pb.js";

const final = [Code.InvalidArgument, Code.NotFound, Code.Unauthenticated, Code.PermissionDenied];
const [queue] = process.argv.slice(2);
const baseUrl = `http://${process.env.TIERQ_ADDR ?? "localhost:7188"}`;
const queues = createClient(QueueService, createGrpcTransport({ baseUrl, defaultTimeoutMs: 10_000 }));

async function publish(lines: string[]): Promise<void> {
  // The dedup id makes a repeat safe, also if the first try has stored the message.
  const messages = lines.map((line) => ({ body: Buffer.from(line), dedupId: Buffer.from(idOf(line)) }));
  // The queue remembers dedup ids for 5 minutes.
  for (const giveUp = Date.now() + 120_000; Date.now() < giveUp; await sleep(500)) {
    try {
      const refused = (await queues.publish({ queue, messages })).results.find((result) => result.code);
      if (!refused) return;
      console.error(refused.text);
    } catch (error) {
      if (final.includes(ConnectError.from(error).code)) throw error;
      console.error(String(error));
    }
  }
  throw new Error("some jobs may not be stored");
}

function idOf(line: string): string {
  return (JSON.parse(line) as { id: string | number }).id.toString();
}

const batch: string[] = [];
for await (const line of createInterface({ input: process.stdin })) {
  if (line.trim()) batch.push(line);
  if (batch.length === 100) await publish(batch.splice(0));
}
if (batch.length > 0) await publish(batch);

import { call } from "./retries.js";
import type { Transport } from "./transport.js";
import type { LocateQueueRequest, LocateQueueResponse } from "./wire.js";

/** Asks the fleet whether a queue has key order, and how many partitions. */
export async function locate(
  transport: Transport,
  name: string,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<{ keyOrder: boolean; partitions: number }> {
  const request: LocateQueueRequest = { name };
  const limits = { timeoutMs, signal, idempotent: true };
  const queue = await call<LocateQueueResponse>(transport, "QueueService/LocateQueue", request, limits);
  return { keyOrder: queue.ordering === "ORDERING_KEY", partitions: queue.partitions?.length || 1 };
}

/** Returns a key's partition, by the hash of docs/reference/protocol.md. */
export function partitionOf(key: Uint8Array, partitions: number): number {
  let hash = 0xcbf29ce484222325n;
  for (const byte of key) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  hash = BigInt.asUintN(64, (hash ^ (hash >> 33n)) * 0xff51afd7ed558ccdn);
  hash = BigInt.asUintN(64, (hash ^ (hash >> 33n)) * 0xc4ceb9fe1a85ec53n);
  return Number((hash ^ (hash >> 33n)) % BigInt(partitions));
}

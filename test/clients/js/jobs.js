// Takes sqs-producer and sqs-consumer through a FIFO queue: repeated sends, a failing handler and a heartbeat.
import assert from "node:assert/strict";
import { once } from "node:events";
import { ChangeMessageVisibilityCommand, CreateQueueCommand } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";
import { Producer } from "sqs-producer";
import { sqs } from "./client.js";

const create = new CreateQueueCommand({ QueueName: "jobs.fifo", Attributes: { FifoQueue: "true" } });
const { QueueUrl: queueUrl = "" } = await sqs.send(create);
const producer = Producer.create({ queueUrl, sqs });

/** @param {string[]} bodies */
const send = (bodies) =>
  producer.send(bodies.map((body) => ({ id: body, body, groupId: "all", deduplicationId: body })));

/**
 * Runs a consumer until it has handled `count` deliveries, and returns each as "body/receive count".
 * @param {number} count
 * @param {Partial<import("sqs-consumer").ConsumerOptions>} options
 */
async function consume(count, options) {
  const consumer = Consumer.create({
    queueUrl,
    sqs,
    visibilityTimeout: 600,
    messageSystemAttributeNames: ["ApproximateReceiveCount"],
    ...options,
  });
  /** @type {string[]} */
  const seen = [];
  consumer.on("message_received", (m) => seen.push(`${m.Body}/${m.Attributes?.ApproximateReceiveCount}`));
  consumer.on("response_processed", () => seen.length >= count && consumer.stop());
  consumer.start();
  await once(consumer, "stopped"); // An "error" event rejects this.
  return seen;
}

const bodies = Array.from({ length: 25 }, (_, n) => `job-${n}`);
await send(bodies);
await send(bodies);
const want = bodies.flatMap((body) => (body === "job-3" ? ["job-3/1", "job-3/2"] : [`${body}/1`]));
const seen = await consume(want.length, {
  terminateVisibilityTimeout: true,
  async handleMessage(message) {
    if (message.Body === "job-3" && message.Attributes?.ApproximateReceiveCount === "1") throw new Error("once");
    return message;
  },
});
assert.deepEqual(seen, want);

const heart = new EventTarget();
sqs.middlewareStack.add(
  (next, context) => async (args) => {
    const result = await next(args);
    if (context.commandName === ChangeMessageVisibilityCommand.name) heart.dispatchEvent(new Event("beat"));
    return result;
  },
  { step: "initialize" },
);
await send(["slow"]);
// The handler keeps the message, because a heartbeat that meets a delete is an error, at AWS too.
const slow = await consume(1, { heartbeatInterval: 1, handleMessage: () => once(heart, "beat").then(() => undefined) });
assert.deepEqual(slow, ["slow/1"], "no repeated send is left in front");

// Takes sqs-producer and sqs-consumer through a FIFO queue: a failing handler, a heartbeat and a graceful stop.
import assert from "node:assert/strict";
import { once } from "node:events";
import { ChangeMessageVisibilityCommand, CreateQueueCommand } from "@aws-sdk/client-sqs";
import { Consumer } from "sqs-consumer";
import { Producer } from "sqs-producer";
import { sqs } from "./client.js";

const create = new CreateQueueCommand({ QueueName: "jobs.fifo", Attributes: { FifoQueue: "true" } });
const { QueueUrl: queueUrl = "" } = await sqs.send(create);
const bodies = Array.from({ length: 25 }, (_, n) => `job-${n}`);
const producer = Producer.create({ queueUrl, sqs });
const jobs = bodies.map((body) => ({ id: body, body, groupId: "all", deduplicationId: body }));
await producer.send(jobs);
await producer.send(jobs);
assert.equal(await producer.queueSize(), bodies.length);

const changes = new EventTarget();
sqs.middlewareStack.add(
  (next, context) => async (args) => {
    const result = await next(args);
    if (context.commandName === ChangeMessageVisibilityCommand.name) changes.dispatchEvent(new Event("change"));
    return result;
  },
  { step: "initialize" },
);

/** @type {string[]} */
const seen = [];
const consumer = Consumer.create({
  queueUrl,
  sqs,
  visibilityTimeout: 60,
  heartbeatInterval: 1,
  terminateVisibilityTimeout: true,
  messageSystemAttributeNames: ["ApproximateReceiveCount"],
  async handleMessage(message) {
    const delivery = `${message.Body}/${message.Attributes?.ApproximateReceiveCount}`;
    seen.push(delivery);
    if (delivery === "job-3/1") throw new Error("the first attempt fails");
    if (delivery === "job-7/1") await once(changes, "change");
    return message;
  },
});
consumer.on("error", (error) => assert.fail(error));
consumer.on("message_processed", (message) => message.Body === bodies.at(-1) && consumer.stop());
consumer.start();
await once(consumer, "stopped");

const want = bodies.flatMap((body) => (body === "job-3" ? ["job-3/1", "job-3/2"] : [`${body}/1`]));
assert.deepEqual(seen, want);
assert.equal(await producer.queueSize(), 0);

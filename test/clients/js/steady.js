// A producer and consumers of the usual shape: `node steady.js QUEUE_URL COUNT RATE`. The program runs until it is
// killed, and prints a line for each batch and each error. Times are Unix milliseconds.
import { setTimeout } from "node:timers/promises";
import { Consumer } from "sqs-consumer";
import { Producer } from "sqs-producer";
import { sqs } from "./client.js";

const [queueUrl, count, rate] = [process.argv[2], Number(process.argv[3]), Number(process.argv[4])];
const batchSize = 10;
const consumers = 8;
const senders = 16;

/** @param {object} event */
const print = (event) => console.log(JSON.stringify(event));
/** @param {unknown} error */
const complain = (error) => print({ kind: "error", error: String(error) });

function consume() {
  let batch = { kind: "consumed", began: 0, handled: 0, numbers: [0], ids: [""] };
  let asked = 0;
  const consumer = Consumer.create({
    queueUrl,
    sqs,
    batchSize,
    async preReceiveMessageCallback() {
      asked = Date.now();
    },
    async handleMessageBatch(messages) {
      const [numbers, ids] = [messages.map((m) => Number(m.Body)), messages.map((m) => m.MessageId ?? "")];
      batch = { ...batch, began: asked, handled: Date.now(), numbers, ids };
      return messages;
    },
  });
  consumer.on("response_processed", () => print({ ...batch, ended: Date.now() }));
  consumer.on("error", complain);
  consumer.on("processing_error", complain);
  consumer.on("timeout_error", complain);
  consumer.start();
}

const producer = Producer.create({ queueUrl, sqs });
const start = Date.now();
let next = 0;

// Each batch has its time, so the senders catch up after a pause.
async function produce() {
  while (next < count) {
    const numbers = Array.from({ length: batchSize }, () => next++);
    await setTimeout(Math.max(0, start + (1000 * numbers[0]) / rate - Date.now()));
    const began = Date.now();
    await producer.send(numbers.map(String)).catch(complain);
    print({ kind: "sent", began, ended: Date.now(), numbers });
  }
}

for (let n = 0; n < consumers; n++) consume();
await Promise.all(Array.from({ length: senders }, produce));

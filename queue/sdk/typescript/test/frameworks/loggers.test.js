// Each usual logger gets the job, the error and its cause.
import "reflect-metadata";
import assert from "node:assert/strict";
import { Console } from "node:console";
import { Writable } from "node:stream";
import { test } from "node:test";
import { Logger } from "@nestjs/common";
import Fastify from "fastify";
import { TierQ } from "tierq";
import { runJob } from "tierq/testing";

const error = Object.assign(new Error("no payment", { cause: new Error("card refused") }), { token: "SECRET" });
const fail = (logger, attempt) =>
  runJob(
    new TierQ(),
    { k: () => Promise.reject(error) },
    { kind: "k", payload: 1 },
    { logger, attempt, maxAttempts: 2 },
  );

async function linesOf(makeLogger) {
  const lines = [];
  const logger = makeLogger(new Writable({ write: (chunk, _, done) => done(void lines.push(`${chunk}`)) }));
  for (const attempt of [1, 2]) await fail(logger, attempt);
  assert.equal(lines.length, 2);
  for (const line of lines) {
    for (const part of [/a job has failed/, /test\/0\/1/, /loggers\.test\.js/, /caused by: Error: card refused/i]) {
      assert.match(line, part);
    }
  }
  return lines;
}

test("Fastify's pino gets the fields first, and the error in err", async () => {
  const lines = await linesOf((stream) => Fastify({ logger: { stream } }).log);
  const facts = lines.map((line) => JSON.parse(line)).map(({ level, job, err }) => [level, job, err.type]);
  assert.deepEqual(
    facts,
    [40, 50].map((level) => [level, "test/0/1", "Error"]),
  );
});

test("console prints no other property of the error", async () => {
  assert.doesNotMatch((await linesOf((stream) => new Console(stream))).join(), /SECRET/);
});

test("NestJS's Logger passes on one message, and the stack of an error", async () => {
  const lines = await linesOf((stream) => {
    const write = (...args) => stream.write(JSON.stringify(args));
    Logger.overrideLogger({ log: write, warn: write, error: write });
    return new Logger("jobs");
  });
  const [warning, failure] = lines.map((line) => JSON.parse(line));
  assert.deepEqual([warning.length, failure.length, failure[2]], [2, 3, "jobs"]);
  assert.match(failure[1], /^Error: no payment\n +at /);
});

test("a logger with winston's fields gets the error where Object.assign finds it", async (t) => {
  const logger = { transports: [], exceptions: {}, warn() {}, error: t.mock.fn() };
  await fail(logger, 2);
  assert.equal({ ...logger.error.mock.calls[0].arguments[1] }.err, error);
});

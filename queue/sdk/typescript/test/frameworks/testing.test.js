// tierq/testing under the test runners that replace globals.
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const cwd = fileURLToPath(new URL(".", import.meta.url));
const jestConfig = JSON.stringify({ rootDir: `${cwd}fixtures`, testMatch: ["**/testing.spec.cjs"] });
const runners = {
  Jest: ["node_modules/jest/bin/jest.js", "--no-watchman", "--config", jestConfig],
  vitest: ["node_modules/vitest/vitest.mjs", "run", "--no-cache", "--globals", "fixtures/testing.spec.cjs"],
};

describe("tierq/testing", { concurrency: true }, () => {
  for (const [name, args] of Object.entries(runners)) {
    // Each runner exits with an error if an assertion fails, or if it finds no test.
    test(`works under ${name}`, () => promisify(execFile)(process.execPath, args, { cwd }));
  }
});

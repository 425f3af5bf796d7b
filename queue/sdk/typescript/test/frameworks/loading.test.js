// Loads the package with each module system, test runner and compiler that applications use.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { after, describe, test } from "node:test";
import { TierQ } from "tierq";
import { startSingle } from "../hosts.js";
import { createQueue } from "../support.js";
import { here, newProject, run } from "./projects.js";

const host = await startSingle();
const tq = new TierQ({ addrs: host.addr });
after(() => host.kill());

/** Returns one program for each major version of Node in PATH that the package supports. */
function nodesInPath() {
  const programs = process.env.PATH.split(delimiter).map((dir) => join(dir, "node"));
  const majorOf = (node) => Number.parseInt(execFileSync(node, ["-p", "process.versions.node"]), 10);
  const found = [...programs.filter(existsSync), process.execPath].map((node) => [majorOf(node), node]);
  return new Map(found.filter(([major]) => major >= 20));
}

describe("the package", { concurrency: 3 }, () => {
  const runners = {
    "without require(esm)": ["--no-experimental-require-module", "fixtures/both-builds.cjs"],
    "under Jest": [
      "node_modules/jest/bin/jest.js",
      "--no-watchman",
      "--config",
      JSON.stringify({ rootDir: here("fixtures"), testMatch: ["**/jest.spec.cjs"] }),
    ],
    "under vitest": ["node_modules/vitest/vitest.mjs", "run", "--no-cache", "fixtures/vitest.spec.js"],
  };
  for (const [major, node] of nodesInPath()) {
    for (const [name, args] of Object.entries(runners)) {
      test(`runs jobs on Node ${major} ${name}`, async () => {
        const q = await createQueue(tq);
        await run(node, args, { cwd: here("."), env: { TIERQ_ADDR: host.addr, QUEUE: q.name } });
        assert.deepEqual([await q.count("acked"), await q.deadReasons(1)], [1, ["on purpose"]]);
      });
    }
  }

  // TypeScript 7 has no node10, which is the default of a CommonJS project in TypeScript 5.
  const [tsc7, tsc5] = [here("../../node_modules/typescript/bin/tsc"), here("node_modules/typescript5/bin/tsc")];
  for (const [tsc, module, resolution, files] of [
    [tsc7, "node16", "node16", ["types.cts", "types.mts"]],
    [tsc7, "nodenext", "nodenext", ["types.cts", "types.mts"]],
    [tsc7, "preserve", "bundler", ["types.ts"]],
    [tsc5, "commonjs", "node10", ["types.ts"]],
  ]) {
    test(`has types for the resolution ${resolution}`, async () => {
      const project = newProject();
      for (const file of files) copyFileSync(here("fixtures/types.ts"), join(project, file));
      const flags = "--noEmit --strict --esModuleInterop --target es2022 --types node --skipLibCheck".split(" ");
      await run(process.execPath, [tsc, ...flags, "--module", module, "--moduleResolution", resolution, ...files], {
        cwd: project,
      });
    });
  }
});

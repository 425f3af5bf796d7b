// Users' projects, which have the frameworks and the package installed.
import assert from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { start, tempDir } from "../hosts.js";

export const here = (path) => fileURLToPath(new URL(path, import.meta.url));

export function newProject() {
  const dir = tempDir();
  symlinkSync(here("node_modules"), join(dir, "node_modules"));
  return dir;
}

/** Runs a program that must succeed. It inherits no variable of the test runner. */
export async function run(command, args, options) {
  const child = start(command, args, { ...options, env: { PATH: process.env.PATH, ...options.env } });
  assert.equal(await child.ended, 0, child.stdout + child.stderr);
}

// Installs the package from a checkout in which nothing has been built.
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { start, tempDir } from "./hosts.js";

const packageDir = fileURLToPath(new URL("..", import.meta.url));
const repository = join(packageDir, "../../..");

/** Returns an empty project, beside a copy of the package's source in ../tierq. */
function newProject() {
  const root = tempDir();
  const filter = (path) => !["bench", "dist", "LICENSE", "node_modules", "test"].includes(relative(packageDir, path));
  cpSync(packageDir, join(root, "tierq/queue/sdk/typescript"), { recursive: true, filter });
  cpSync(join(repository, "LICENSE"), join(root, "tierq/LICENSE"));
  const project = join(root, "project");
  mkdirSync(project);
  writeFileSync(join(project, "package.json"), "{}");
  return project;
}

async function shell(cwd, script, env) {
  const quiet = { npm_config_audit: "false", npm_config_update_notifier: "false" };
  const child = start("bash", ["-ec", script], { cwd, env: { ...process.env, ...quiet, ...env } });
  assert.equal(await child.ended, 0, child.stderr);
  return child.stdout;
}

async function assertLoads(project) {
  const code = 'import("tierq").then((esm) => console.log(esm.TierQ.name, require("tierq").TierQ.name))';
  assert.equal(await shell(project, `node -e '${code}'`), "TierQ TierQ\n");
}

describe("a fresh checkout", { concurrency: 2 }, () => {
  test("builds when npm installs its folder, also for production", async () => {
    const project = newProject();
    await shell(project, "npm install --omit=dev ../tierq/queue/sdk/typescript", { NODE_ENV: "production" });
    await assertLoads(project);
  });

  test("gives a tarball by the manual's command, which brings no other package", async () => {
    const project = newProject();
    const manual = readFileSync(join(repository, "docs/use/typescript.md"), "utf8");
    await shell(project, /^npm install .*npm pack.*$/m.exec(manual)[0]);
    await shell(project, "rm -r ../tierq node_modules && npm ci --offline");
    await assertLoads(project);
    assert.equal(await shell(project, "ls node_modules"), "tierq\n");
    assert.ok(existsSync(join(project, "node_modules/tierq/LICENSE")));
  });
});

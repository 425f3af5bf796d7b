// Builds the ES modules in dist/ and the CommonJS modules in dist/cjs/, each with types. npm runs this script when it
// packs or installs the folder. `make check` checks the types, because that needs the integrations' libraries.
import { execFileSync, execSync } from "node:child_process";
import { copyFileSync, existsSync, rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

process.chdir(fileURLToPath(new URL(".", import.meta.url)));

const TSC = "node_modules/typescript/bin/tsc";
const LICENSE = "../../../LICENSE";
// The standard output belongs to the caller, such as `npm pack --json`.
const TO_STDERR = { stdio: ["ignore", 2, 2] };

// npm installs no compiler for a folder that is another project's dependency. That npm passes its own flags on in the
// environment, so the last flags undo those that would keep the compiler from arriving here.
if (!existsSync(TSC)) {
  const install = "npm ci --prefer-offline --ignore-scripts --no-audit --no-fund";
  execSync(`${install} --prefix . --include=dev --include=optional --global=false --dry-run=false`, TO_STDERR);
}

const compile = (...flags) => execFileSync(process.execPath, [TSC, "--noCheck", ...flags], TO_STDERR);

rmSync("dist", { recursive: true, force: true });
compile();
compile("--outDir", "dist/cjs", "--module", "commonjs", "--verbatimModuleSyntax", "false");
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs", "sideEffects": false }\n');
await import("./embed-thread.js");
if (existsSync(LICENSE)) copyFileSync(LICENSE, "LICENSE");

// Replaces dist/thread/ by one module that has the thread's code as a string. A thread that starts from a file of its
// own breaks when a user bundles the application, because bundlers do not copy that file.
import { rmSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const { outputFiles } = buildSync({
  entryPoints: ["dist/thread/main.js"],
  bundle: true,
  platform: "node",
  write: false,
});
const source = JSON.stringify(outputFiles[0].text);
writeFileSync("dist/thread-source.js", `export const threadSource = ${source};\n`);
writeFileSync("dist/cjs/thread-source.js", `exports.threadSource = ${source};\n`);
for (const dir of ["dist/thread", "dist/cjs/thread"]) rmSync(dir, { recursive: true });

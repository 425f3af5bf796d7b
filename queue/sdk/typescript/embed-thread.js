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
writeFileSync("dist/thread-source.js", `export const threadSource = ${JSON.stringify(outputFiles[0].text)};\n`);
rmSync("dist/thread", { recursive: true });

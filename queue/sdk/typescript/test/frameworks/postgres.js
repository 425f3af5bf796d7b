import { execFileSync } from "node:child_process";
import { chownSync, mkdtempSync, rmSync } from "node:fs";
import pg from "pg";
import { start } from "../hosts.js";
import { until } from "../support.js";
import { run } from "./projects.js";

/** Runs a server until the test ends. It listens only on a socket in its own folder, whose path must be short. */
export async function startPostgres(t) {
  const dir = mkdtempSync("/tmp/tierq-pg-");
  const options = { cwd: dir };
  if (process.getuid() === 0) {
    // Postgres refuses to run as root.
    [options.uid, options.gid] = ["-u", "-g"].map((flag) => Number(execFileSync("id", [flag, "nobody"])));
    chownSync(dir, options.uid, options.gid);
  }
  let server;
  const url = `postgresql://test@/postgres?host=${dir}`;
  const db = new pg.Pool({ connectionString: url, max: 1 });
  t.after(async () => {
    await db.end();
    await server?.kill("SIGQUIT");
    rmSync(dir, { recursive: true });
  });
  await run("initdb", ["--no-sync", "--no-locale", "--auth=trust", "--username=test", "data"], options);
  server = start("postgres", ["-D", "data", "-F", "-h", "", "-k", dir], options);
  await until("Postgres answers", () => db.query("SELECT").catch(() => false));
  return { url, db: db.on("error", () => {}) };
}

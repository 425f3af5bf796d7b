import pg from "pg";

export const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });

// A cut connection emits an error, which would end the process. Its query fails too, and the pool replaces it.
pool.on("error", () => {}).on("connect", (connection) => connection.on("error", () => {}));

/** Commits if work returns, and rolls back if it throws. */
export async function transaction(work: (db: pg.PoolClient) => Promise<void>): Promise<void> {
  const db = await pool.connect();
  let broken = false;
  try {
    await db.query("BEGIN");
    await work(db);
    await db.query("COMMIT");
  } catch (error) {
    await db.query("ROLLBACK").catch(() => {
      broken = true;
    });
    throw error;
  } finally {
    db.release(broken);
  }
}

import { pool } from "./database.ts";

await pool.query("CREATE TABLE IF NOT EXISTS invoices (order_id bigint PRIMARY KEY, amount bigint NOT NULL)");
await pool.end();

import Fastify from "fastify";
import { type Job, Reject, TierQ } from "tierq";
import { checkWorkers, throwServerError, workerPlugin } from "tierq/fastify";
import { pool, transaction } from "./database.ts";

const tq = new TierQ();
await tq.ensureQueue("fastify", { lazy: true });
await tq.ensureGroup("fastify", "invoices", { lazy: true, leaseMs: 5000, backoffMs: 200 });

async function invoice({ payload: order }: Job<{ id: number; amount: number }>) {
  await transaction(async (db) => {
    // A job can run twice, and the second run changes nothing.
    await db.query("INSERT INTO invoices VALUES ($1, $2) ON CONFLICT DO NOTHING", [order.id, order.amount]);
    if (order.amount < 0) throw new Reject("the amount is negative");
  });
}

const properties = { id: { type: "integer" }, amount: { type: "integer" } };
const schema = { body: { type: "object", properties, required: ["id", "amount"], additionalProperties: false } };

const app = Fastify({ logger: { level: "warn" } });
app.addHook("onClose", () => pool.end()); // Hooks close in reverse order, so the worker drains first.
app.register(workerPlugin(tq, "fastify", { group: "invoices", concurrency: 8 }, { invoice }));
app.get("/healthz", async () => checkWorkers(app));
app.post("/orders", { schema }, async (request, reply) => {
  return reply.code(202).send(await tq.enqueue("fastify", "invoice", request.body).catch(throwServerError));
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => app.close());
await app.listen({ port: Number(process.env.PORT ?? 3000) });

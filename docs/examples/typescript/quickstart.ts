import { type Job, TierQ } from "tierq";

type Mail = { to: string };

async function welcome(job: Job<Mail>) {
  console.log(`welcome, ${job.payload.to}`);
}

const tq = new TierQ<{ welcome: Mail }>(); // reads TIERQ_ADDR and TIERQ_TOKEN_FILE
await tq.ensureQueue("mail");
await tq.enqueue("mail", "welcome", { to: "ada" });
await tq.work("mail", { concurrency: 16 }, { welcome }); // until SIGINT or SIGTERM

import { Controller, Get, HttpException, Injectable, Logger, Module } from "@nestjs/common";
import { TierQ, type WorkerHandle } from "tierq";
import { InvoicesService, type Order } from "./invoices.service";

export type Jobs = { invoice: Order };

@Injectable()
class JobsWorker {
  handle?: WorkerHandle;

  constructor(
    private readonly tq: TierQ<Jobs>,
    private readonly invoices: InvoicesService,
  ) {}

  onApplicationBootstrap() {
    const options = { concurrency: 8, logger: new Logger("TierQ") };
    this.handle = this.tq.startWorker("orders", options, { invoice: (job) => this.invoices.write(job.payload) });
  }

  async onModuleDestroy() {
    await this.handle?.stop();
  }
}

@Controller("healthz")
class HealthController {
  constructor(private readonly worker: JobsWorker) {}

  @Get()
  check() {
    if (this.worker.handle?.state !== "running") throw new HttpException("the worker has ended", 503);
  }
}

async function createClient() {
  const tq = new TierQ<Jobs>();
  await tq.ensureQueue("orders", { lazy: true });
  return tq;
}

@Module({
  providers: [{ provide: TierQ, useFactory: createClient }, JobsWorker, InvoicesService],
  controllers: [HealthController],
  exports: [TierQ],
})
export class JobsModule {}

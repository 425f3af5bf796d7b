import { Body, Controller, HttpCode, Module, Post } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { FastifyAdapter } from "@nestjs/platform-fastify";
import { TierQ } from "tierq";
import type { Order } from "./invoices.service";
import { type Jobs, JobsModule } from "./jobs.module";

@Controller("orders")
class OrdersController {
  constructor(private readonly tq: TierQ<Jobs>) {}

  @Post()
  @HttpCode(202)
  create(@Body() order: Order) {
    return this.tq.enqueue("orders", "invoice", order);
  }
}

@Module({ imports: [JobsModule], controllers: [OrdersController] })
class AppModule {}

async function main() {
  const app = await NestFactory.create(AppModule, new FastifyAdapter());
  app.enableShutdownHooks();
  await app.listen(process.env.PORT ?? 3000);
}

void main();

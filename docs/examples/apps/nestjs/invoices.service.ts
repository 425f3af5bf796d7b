import { setTimeout } from "node:timers/promises";
import { Injectable, Logger } from "@nestjs/common";
import { Reject } from "tierq";

export type Order = { id: number; amount: number };

@Injectable()
export class InvoicesService {
  private readonly logger = new Logger("Invoices");

  async write(order: Order) {
    if (order.amount < 0) throw new Reject("the amount is negative");
    this.logger.log(`writing invoice ${order.id}`);
    await setTimeout(500); // Your own work goes here.
    this.logger.log(`wrote invoice ${order.id}`);
  }
}

// The entry point of the lease thread. An uncaught error ends the thread, and the worker then fails.
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { Hosts } from "../hosts.js";
import { type FromThread, Slots, type ThreadData, type ToThread } from "../link.js";
import { ACK } from "../outcomes.js";
import { Tokens } from "../token.js";
import { Transport } from "../transport.js";
import { Group } from "./group.js";
import { Leases } from "./leases.js";
import { Receiver } from "./receiver.js";

const data: ThreadData = workerData;
const port = parentPort as MessagePort;
const post = (message: FromThread): void => port.postMessage(message);

let tokenRequest: { resolve(token: string): void; reject(reason: string): void } | undefined;

function askForToken(): Promise<string> {
  post({ type: "needToken" });
  return new Promise((resolve, reject) => {
    tokenRequest = { resolve, reject };
  });
}

const tokens = new Tokens(data.settings, data.hasTokenFunction ? askForToken : undefined);
const transport = new Transport(data.settings, new Hosts(data.settings.addrs, data.hosts), tokens);
const group = new Group(data.subscription, transport, post);
const leases = new Leases(group, new Slots(data.slots));
const receiver = new Receiver(group, leases);

port.on("message", (message: ToThread) => {
  switch (message.type) {
    case "done":
      return leases.done(message.slot, message.settle, message.unlessStopped);
    case "succeeded":
      return leases.settleUnheld(message.message, ACK);
    case "drained":
      return receiver.drained();
    case "token":
      return tokenRequest?.resolve(message.token);
    case "tokenFailed":
      return tokenRequest?.reject(message.reason);
    case "stop":
      return receiver.stop();
  }
});

// The process's --unhandled-rejections must not let the thread live on without one of its loops.
process.on("unhandledRejection", (error) => {
  throw error;
});
void receiver.run().then(() => post({ type: "stopped" }));

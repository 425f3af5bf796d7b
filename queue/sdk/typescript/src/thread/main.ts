// The entry point of the lease thread. An uncaught error ends the thread, and all its workers then fail.
import { parentPort } from "node:worker_threads";
import { describe } from "../errors.js";
import { Hosts } from "../hosts.js";
import { Connections } from "../http.js";
import { type FromThread, Slots, type ThreadData, type ToThread } from "../link.js";
import { ACK } from "../outcomes.js";
import type { TlsOptions } from "../settings.js";
import { Tokens } from "../token.js";
import { Transport } from "../transport.js";
import { Group } from "./group.js";
import { Leases } from "./leases.js";
import { Receiver } from "./receiver.js";

/** Workers with the same TLS settings share their connections. The token and the tenant travel with each request. */
const pools = new Map<string, Connections>();

function poolFor(tls: TlsOptions | undefined): Connections {
  const name = JSON.stringify(tls ?? null);
  const known = pools.get(name);
  known?.loadCertificates(); // A new worker starts with the files as they are now.
  const pool = known ?? new Connections(tls);
  pools.set(name, pool);
  return pool;
}

/** Serves one worker until it has stopped. When its port closes, all its calls end. */
function serve(data: ThreadData): Promise<void> {
  const { port, settings } = data;
  const post = (message: FromThread): void => port.postMessage(message);
  let tokenRequest: { resolve(token: string): void; reject(reason: string): void } | undefined;
  const askForToken = () =>
    new Promise<string>((resolve, reject) => {
      tokenRequest = { resolve, reject };
      post({ type: "needToken" });
    });

  const closed = new AbortController();
  const tokens = new Tokens(settings, data.hasTokenFunction ? askForToken : undefined);
  const transport = new Transport(settings, new Hosts(settings.addrs, data.hosts), tokens, poolFor(settings.tls));
  const group = new Group(data.subscription, transport, post, closed.signal);
  const leases = new Leases(group, new Slots(data.slots));
  const receiver = new Receiver(group, leases);

  function handle(message: ToThread) {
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
  }

  return new Promise((resolve, reject) => {
    port.on("messageerror", reject).on("message", (message: ToThread) => {
      try {
        handle(message);
      } catch (error) {
        reject(error);
      }
    });
    port.on("close", () => {
      closed.abort();
      receiver.stop();
    });
    receiver.run().then(resolve, reject);
  });
}

parentPort?.on("message", async (data: ThreadData) => {
  try {
    await serve(data);
    data.port.postMessage({ type: "stopped" } satisfies FromThread);
  } catch (error) {
    data.port.postMessage({ type: "crashed", reason: describe(error) } satisfies FromThread);
  }
});

// The process's --unhandled-rejections must not let the thread live on without one of its loops.
process.on("unhandledRejection", (error) => {
  throw error;
});

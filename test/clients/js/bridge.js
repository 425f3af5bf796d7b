// Makes the calls that standard input asks for with @aws-sdk/client-sqs. ../doc.go describes the lines.
import { createInterface } from "node:readline";
import * as sdk from "@aws-sdk/client-sqs";
import { sqs } from "./client.js";

/** @type {(key: string, value: any) => unknown} */
const decodeBinary = (key, value) => (key === "BinaryValue" ? new Uint8Array(Buffer.from(value, "base64")) : value);

/** @type {(key: string, value: any) => unknown} */
const encodeBinary = (key, value) => (key === "BinaryValue" && value ? Buffer.from(value).toString("base64") : value);

/** @param {{action: string, input: object}} request */
async function answer({ action, input }) {
  const Command = Reflect.get(sdk, `${action}Command`);
  try {
    return { output: await sqs.send(new Command(input)) };
  } catch (e) {
    if (!(e instanceof sdk.SQSServiceException)) throw e;
    const modelled = e.constructor !== sdk.SQSServiceException;
    return { error: String(e), code: Reflect.get(e, "Code"), type: modelled ? e.constructor.name : "" };
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await answer(JSON.parse(line, decodeBinary)), encodeBinary));
}

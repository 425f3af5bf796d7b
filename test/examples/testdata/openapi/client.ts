// Takes one message through a client whose types are generated from the OpenAPI file.
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

declare const process: { env: Record<string, string> };

const client = createClient<paths>({ baseUrl: `http://${process.env.TIERQ_ADDR}` });
const path = { queue: "openapi" };
await client.POST("/v1/queues/{queue}/messages", {
  params: { path, query: { header: { kind: "a" } } },
  body: { to: "ada" },
});
const { data } = await client.POST("/v1/queues/{queue}/receive", {
  params: { path, query: { group: "g", wait: "20s" } },
});
for (const { receipt, headers, body } of data?.messages ?? []) {
  await client.POST("/v1/queues/{queue}/ack", { params: { path, query: { group: "g", receipt } } });
  console.log(JSON.stringify(headers), body);
}

import { SQSClient } from "@aws-sdk/client-sqs";

const endpoint = process.env.AWS_ENDPOINT_URL;
if (!endpoint) throw new Error("set AWS_ENDPOINT_URL");

// Retries and timeouts are the SDK's defaults.
export const sqs = new SQSClient({ endpoint });

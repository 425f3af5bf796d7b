// The answers of a proxy, or of any other server that is not a host.
import { TierQError } from "./errors.js";
import type { Response } from "./http.js";
import type { Address } from "./settings.js";
import { tlsFailure } from "./tls.js";

/** The cause of the error for such an answer. */
export class ForeignAnswer extends Error {}

type Meaning = [code: string, retry: boolean, advice: string];

const NO_ROUTE = "it does not speak tierq.v1 or lacks this call: check the address, its version and the proxy's routes";
const BAD_REQUEST = "a proxy refuses the request: check the scheme, the proxy's limits on headers, and its log";
const CREDENTIALS = "a proxy wants its own credentials: check the proxy's authentication";
const REDIRECT: Meaning = [
  "MALFORMED_PAYLOAD",
  false,
  "the client follows no redirect: use the final address and scheme",
];

/** A proxy gives these answers instead of passing the request on. */
const REFUSALS: Record<number, Meaning> = {
  400: ["MALFORMED_PAYLOAD", false, BAD_REQUEST],
  401: ["AUTH_FAILED", true, CREDENTIALS],
  403: ["NOT_PERMITTED", false, "a proxy refuses this caller: check the proxy's access rules"],
  404: ["UNAVAILABLE", true, NO_ROUTE], // A balancer says this while its routes change.
  405: ["MALFORMED_PAYLOAD", false, NO_ROUTE],
  407: ["AUTH_FAILED", false, CREDENTIALS],
  411: ["MALFORMED_PAYLOAD", false, BAD_REQUEST],
  413: ["TOO_LARGE", false, "raise the proxy's limit on request bodies, such as nginx's client_max_body_size"],
  414: ["MALFORMED_PAYLOAD", false, BAD_REQUEST],
  415: ["MALFORMED_PAYLOAD", false, NO_ROUTE],
  429: ["RATE_LIMITED", true, "a proxy limits the requests: slow down, or raise its limit"],
  431: ["MALFORMED_PAYLOAD", false, BAD_REQUEST],
  501: ["MALFORMED_PAYLOAD", false, NO_ROUTE],
};
const UNKNOWN: Meaning = ["UNAVAILABLE", true, "check the address, that the hosts run, and any proxy's log"];

/** After any status but a refusal, the proxy may have passed the request on, so the outcome is unknown. */
export function foreignAnswer(addr: Address, { status, text, retryAfter }: Response): TierQError {
  const plainToTls = status === 400 ? tlsFailure(addr.label, text.slice(0, 100)) : undefined;
  if (plainToTls) return plainToTls;
  const refusal = status >= 300 && status < 400 ? REDIRECT : REFUSALS[status];
  const [code, retry, advice] = refusal ?? UNKNOWN;
  return new TierQError({
    code,
    class: retry ? "retry" : "permanent",
    text: `${addr.label}: HTTP status ${status} without a TierQ answer: ${advice}`,
    effect: refusal ? "none" : "maybe",
    status,
    retryAfterMs: status === 429 && /^\d+$/.test(retryAfter ?? "") ? 1000 * Number(retryAfter) : undefined,
    cause: new ForeignAnswer(`HTTP status ${status}`),
  });
}

import { readFileSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { type ConnectionOptions, checkServerIdentity, createSecureContext } from "node:tls";
import { describe, invalid, TierQError } from "./errors.js";
import type { TlsOptions } from "./settings.js";

const MAX_PEM_BYTES = 4 << 20;

/** Reads the certificate files, and returns the options of a connection. */
export function loadTls({ caFile, certFile, keyFile, serverName }: TlsOptions): ConnectionOptions {
  const ca = readPem("tls.caFile (TIERQ_CA)", caFile);
  const cert = readPem("tls.certFile (TIERQ_CERT)", certFile);
  const key = readPem("tls.keyFile (TIERQ_CERT_KEY)", keyFile);
  try {
    return {
      // As in Go and Python, the file may have an intermediate CA without its root.
      secureContext: createSecureContext({ ca, cert, key, allowPartialTrustChain: ca !== undefined }),
      servername: serverName && !isIP(serverName) ? serverName : undefined,
      checkServerIdentity: (host, peer) => checkServerIdentity(serverName ?? host, peer),
    };
  } catch (error) {
    throw invalid(
      `tls.certFile and tls.keyFile: name a certificate and its unencrypted key: ${describe(error)}`,
      error,
    );
  }
}

function readPem(field: string, path: string | undefined): string | undefined {
  if (!path) return undefined;
  try {
    const info = statSync(path);
    const text = info.isFile() && info.size <= MAX_PEM_BYTES ? readFileSync(path, "utf8") : "";
    if (!text.includes("-----BEGIN ")) throw new Error(`${path} is not a PEM file of at most 4 MiB`);
    return text.trimStart();
  } catch (error) {
    throw invalid(`${field}: ${describe(error)}`, error);
  }
}

const ADVICE: [RegExp, string][] = [
  [/HTTP request to an HTTPS server/, "the host uses TLS: set the option tls, or TIERQ_CA"],
  [/wrong version number|packet length too long/, "the host does not use TLS: remove https:// and the TLS settings"],
  [/ERR_TLS_CERT_ALTNAME/, "the host's certificate has another name: set tls.serverName or TIERQ_SERVER_NAME"],
  [/alert.*(certificate|unknown ca)/, "the host wants a valid client certificate: set tls.certFile or TIERQ_CERT"],
  [/^CERT_(HAS_EXPIRED|NOT_YET)/, "the host's certificate is not valid now: renew it, or check the clock"],
  [/^UNABLE_TO_|SELF_SIGNED|^CERT_/, "the host's certificate is not trusted: set tls.caFile or TIERQ_CA"],
];

/** Returns an error with advice if the symptom shows that the two sides disagree about TLS. */
export function tlsFailure(host: string, symptom: string, cause?: unknown): TierQError | undefined {
  const advice = ADVICE.find(([pattern]) => pattern.test(symptom))?.[1];
  return advice ? new TierQError({ code: "TLS_FAILED", class: "retry", text: `${host}: ${advice}`, cause }) : undefined;
}

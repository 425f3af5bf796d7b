import { statSync } from "node:fs";
import { resolve } from "node:path";
import { checkFields, checkText } from "./check.js";
import { invalid } from "./errors.js";
import type { Logger } from "./logger.js";
import type { CodecOptions } from "./payload.js";
import { parseToken, readToken, type TokenSource } from "./token.js";

/** The files are PEM. The client reads them again after a connection has failed, so they can be renewed in place. */
export interface TlsOptions {
  /** The CA that signed the hosts' certificates (TIERQ_CA). Defaults to Node's roots. */
  caFile?: string;
  /** The client certificate (TIERQ_CERT). */
  certFile?: string;
  /** The client certificate's key (TIERQ_CERT_KEY). */
  keyFile?: string;
  /** The name to verify in the hosts' certificates, instead of the address (TIERQ_SERVER_NAME). */
  serverName?: string;
}

/** An option that is left out comes from the environment variable in parentheses. */
export interface ClientOptions extends CodecOptions {
  /** The full hosts, as host:port or URLs (TIERQ_ADDR). Defaults to 127.0.0.1:7188. */
  addrs?: string | readonly string[];
  /** A token (TIERQ_TOKEN), or a function that is called for the first token and after each refusal. */
  token?: string | TokenSource;
  /** A file with the token, which is read again after each refusal (TIERQ_TOKEN_FILE). */
  tokenFile?: string;
  /** The tenant, for an operator's token (TIERQ_TENANT). */
  tenant?: string;
  /** Turns TLS on, as an https:// address or a TLS variable does. false ignores the TLS variables. */
  tls?: boolean | TlsOptions;
  /** Gets the warnings of declarations, and is the default of the client's workers. Defaults to lines on stderr. */
  logger?: Logger;
}

export interface Address {
  /** host:port, for errors. */
  label: string;
  host: string;
  port: number;
}

/** Checked options, in a form that can be sent to a thread. */
export interface Settings {
  addrs: Address[];
  tls?: TlsOptions;
  tenant: string;
  token: string;
  /** Set only if the file can be read again, which a pipe cannot. */
  tokenFile?: string;
}

type Env = Record<string, string | undefined>;

const MAX_PATH_BYTES = 4096;

export function readSettings(options: ClientOptions, env: Env): Settings {
  checkFields("options", options, ["addrs", "token", "tokenFile", "tenant", "tls", "encoder", "decoder", "logger"]);
  const field = options.addrs === undefined ? "TIERQ_ADDR" : "addrs";
  const list = String(options.addrs ?? (env.TIERQ_ADDR || "127.0.0.1:7188"));
  const addrs = list
    .split(",")
    .map((addr) => addr.trim())
    .filter(Boolean);
  if (addrs.length === 0) throw invalid(`${field}: give at least one host:port of a full host`);
  const tls = tlsOf(options.tls, env) ?? (list.includes("https://") ? {} : undefined);
  if (tls && list.includes("http://")) {
    throw invalid(
      `${field}: an address begins with http://, but TLS is on: write https://, or remove the TLS settings`,
    );
  }
  const tenant = options.tenant ?? env.TIERQ_TENANT ?? "";
  if (!/^[\w.-]{0,80}$/.test(tenant)) throw invalid("tenant or TIERQ_TENANT: use up to 80 of A-Z a-z 0-9 . _ -");
  return { addrs: addrs.map((addr, i) => parseAddress(field, addr, i)), tls, tenant, ...tokenOf(options, env) };
}

function parseAddress(field: string, addr: string, index: number): Address {
  const [, scheme, host, digits] = /^(?:(https?):\/\/)?([\w.-]+|\[[\w:.%]+\])(?::(\d+))?\/?$/.exec(addr) ?? [];
  const port = Number(digits ?? (scheme && (scheme === "https" ? 443 : 80)));
  if (!host || !(port >= 1 && port <= 65535)) {
    throw invalid(`${field}: address ${index + 1} is not host:port: write it like q1.example:7188`);
  }
  return { label: `${host}:${port}`, host: host.replace(/[[\]]/g, ""), port };
}

function tlsOf(option: ClientOptions["tls"], env: Env): TlsOptions | undefined {
  if (option === false) return undefined;
  const given = option === true || option === undefined ? {} : option;
  checkFields("tls", given, ["caFile", "certFile", "keyFile", "serverName"]);
  const serverName = given.serverName ?? env.TIERQ_SERVER_NAME;
  const tls = {
    caFile: pathOf("tls.caFile", given.caFile ?? env.TIERQ_CA),
    certFile: pathOf("tls.certFile", given.certFile ?? env.TIERQ_CERT),
    keyFile: pathOf("tls.keyFile", given.keyFile ?? env.TIERQ_CERT_KEY),
    serverName: serverName ? checkText("tls.serverName", serverName, 255) : undefined,
  };
  if (!tls.certFile !== !tls.keyFile) {
    throw invalid("tls.certFile (TIERQ_CERT) and tls.keyFile (TIERQ_CERT_KEY): set both, or neither");
  }
  return option || Object.values(tls).some(Boolean) ? tls : undefined;
}

function tokenOf({ token, tokenFile }: ClientOptions, env: Env): Pick<Settings, "token" | "tokenFile"> {
  if (token !== undefined) {
    if (tokenFile) throw invalid("token and tokenFile: set only one of them");
    return { token: typeof token === "function" ? "" : parseToken("token", token) };
  }
  const field = tokenFile === undefined ? "TIERQ_TOKEN_FILE" : "tokenFile";
  const path = pathOf(field, tokenFile ?? env.TIERQ_TOKEN_FILE);
  if (!path) return { token: parseToken("TIERQ_TOKEN", env.TIERQ_TOKEN ?? "") };
  return { token: readToken(field, path), tokenFile: statSync(path).isFile() ? path : undefined };
}

/** Makes a path absolute, because the process may change its directory before the file is read again. */
function pathOf(field: string, path: string | undefined): string | undefined {
  if (!path) return undefined;
  if (String(path).includes("-----BEGIN")) throw invalid(`${field}: give the path of the file, not its content`);
  return resolve(checkText(field, path, MAX_PATH_BYTES));
}

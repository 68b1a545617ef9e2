import { existsSync } from "node:fs";
import { isIPv6 } from "node:net";
import { join } from "node:path";
import { RowlockError } from "../errors.js";
import { readText } from "../text-file.js";
import { isLoopback } from "./proxy.js";

/** The default address of a server. */
const DEFAULT_ADDR = "127.0.0.1";

const API_PORT = "7300"; // of gRPC, which ROWLOCK_ADDR names
const HTTP_PORT = "7302";

/** TLS files, or their PEM text. Setting any of them enables TLS. */
export interface TlsConfig {
  /** The authority that signed the servers' certificates. Default: the system's authorities. */
  ca?: string | undefined;
  /** The client certificate. */
  cert?: string | undefined;
  /** Its key. */
  key?: string | undefined;
}

/** How to reach the servers. Missing settings come from the environment variables of the command line. */
export interface ConnectionConfig {
  /**
   * HTTP addresses of some or all members: `https://example.com/prefix` or `host[:port]`. Default: `ROWLOCK_URL`, then
   * `ROWLOCK_ADDR` with port 7302 for 7300, then `http://127.0.0.1:7302`. `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY` apply.
   */
  addrs?: string | readonly string[] | undefined;
  /** The API token, or a function that returns it for each request or enqueue, in the caller's asynchronous context. `ROWLOCK_TOKEN`. */
  token?: string | (() => string | Promise<string>) | undefined;
  /** A file with the API token, read for each request. `ROWLOCK_TOKEN_FILE`. */
  tokenFile?: string | undefined;
  /** `ROWLOCK_TLS_CA`, `ROWLOCK_TLS_CERT` and `ROWLOCK_TLS_KEY`. */
  tls?: TlsConfig | undefined;
}

/** Complete connection settings. They can be sent to a thread, unless the token is a function. */
export interface Connection {
  urls: string[];
  token: string | (() => string | Promise<string>) | undefined;
  tokenFile: string | undefined;
  tls: TlsConfig | undefined;
}

type Environment = Record<string, string | undefined>;

/** Completes and validates a configuration. */
export function connectionOf(config: ConnectionConfig, env: Environment = process.env): Connection {
  const tls = { ...tlsOf(env), ...defined(config.tls ?? {}) };
  let { token, tokenFile } = config;
  if (token === undefined && tokenFile === undefined) {
    tokenFile = text(env.ROWLOCK_TOKEN_FILE);
    if (!tokenFile) token = text(env.ROWLOCK_TOKEN);
  }
  const dir = text(env.ROWLOCK_CREDENTIALS_DIR);
  if (dir) {
    const mounted = (name: string): string | undefined => {
      const path = join(dir, name);
      return existsSync(path) ? path : undefined;
    };
    tls.ca ??= mounted("ca.crt");
    if (!tls.cert && !tls.key) {
      tls.cert = mounted("tls.crt");
      tls.key = mounted("tls.key");
    }
    if (token === undefined) tokenFile ??= mounted("token");
  }
  if (!tls.cert !== !tls.key) throw new RowlockError("invalid", "tls.cert and tls.key go together");
  const encrypted = Boolean(tls.ca || tls.cert);
  const urls = addressesOf(config.addrs, env).map((a) => urlOf(a, encrypted));
  for (const url of urls) {
    if (encrypted && url.startsWith("http:")) {
      throw new RowlockError("invalid", `${url} is without TLS, but TLS files are given: write https://`);
    }
    if ((token !== undefined || tokenFile) && url.startsWith("http:") && !isLoopback(new URL(url))) {
      throw new RowlockError(
        "invalid",
        `a token may not travel unencrypted to ${url}: write https://, or name the servers' authority with tls.ca or ROWLOCK_TLS_CA`,
      );
    }
  }
  if (tokenFile) firstToken(tokenFile); // reports a wrong path early
  return { urls, token, tokenFile: tokenFile || undefined, tls: encrypted ? tls : undefined };
}

function tlsOf(env: Environment): TlsConfig {
  return {
    ca: text(env.ROWLOCK_TLS_CA),
    cert: text(env.ROWLOCK_TLS_CERT),
    key: text(env.ROWLOCK_TLS_KEY),
  };
}

function addressesOf(addrs: ConnectionConfig["addrs"], env: Environment): string[] {
  const given = addrs ?? text(env.ROWLOCK_URL) ?? text(env.ROWLOCK_ADDR) ?? DEFAULT_ADDR;
  const list = (typeof given === "string" ? given.split(",") : given).map((a) => String(a).trim());
  if (list.length === 0 || list.includes("")) {
    throw new RowlockError("invalid", "addrs has an empty address: expected host[:port] or https://host[:port]");
  }
  return list;
}

/** Converts an address to a URL without a trailing slash. */
function urlOf(addr: string, encrypted: boolean): string {
  const hasScheme = /^[a-z]+:\/\//i.test(addr);
  let url: URL;
  try {
    const bare = isIPv6(addr) ? `[${addr}]` : addr;
    url = new URL(hasScheme ? addr : `${encrypted ? "https" : "http"}://${bare}`);
  } catch {
    throw new RowlockError(
      "invalid",
      `addrs: ${JSON.stringify(addr)} is not an address: expected host[:port] or https://host[:port]`,
    );
  }
  if (url.protocol !== "http:" && url.protocol !== "https:") {
    throw new RowlockError("invalid", `addrs: ${JSON.stringify(addr)} must use http:// or https://`);
  }
  const hasPort = !isIPv6(addr) && /^[^/]*:\d+(\/|$)/.test(addr); // URL drops the scheme's default port
  if (!hasScheme && (!hasPort || url.port === API_PORT)) url.port = HTTP_PORT;
  return `${url.origin}${url.pathname.replace(/\/+$/, "")}`;
}

/** Returns the first token in a file, skipping comments and hashes. */
export function firstToken(path: string): string {
  let file: string;
  try {
    file = readText(path);
  } catch (cause) {
    throw new RowlockError("invalid", `the token file ${path} can't be read: ${(cause as Error).message}`, { cause });
  }
  for (const line of file.split("\n")) {
    const token = line.trim();
    if (token && !token.startsWith("#") && !token.startsWith("sha256:")) return token;
  }
  throw new RowlockError("invalid", `the token file ${path} has no token`);
}

function text(value: string | undefined): string | undefined {
  return value?.trim() || undefined;
}

function defined<T extends object>(o: T): Partial<T> {
  return Object.fromEntries(Object.entries(o).filter(([, v]) => v !== undefined)) as Partial<T>;
}

import { BlockList, isIP } from "node:net";

/** A forward proxy. */
export interface ForwardProxy {
  host: string;
  port: number;
  /** The Proxy-Authorization header with its line break, or an empty string. */
  authorization: string;
}

/** Returns the host of a URL, without the brackets of an IPv6 address. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}

/** Returns the port of a URL, or the default of its scheme. */
export function portOf(url: URL): number {
  return Number(url.port || (url.protocol === "https:" ? 443 : 80));
}

/** Reports whether a URL names a loopback address. */
export function isLoopback(url: URL): boolean {
  const host = hostOf(url);
  return host === "localhost" || host === "::1" || (isIP(host) === 4 && host.startsWith("127."));
}

/** Returns the proxy that HTTP_PROXY, HTTPS_PROXY and NO_PROXY select for a URL. */
export function proxyFor(
  url: URL,
  env: Record<string, string | undefined>,
  warn: (message: string) => void,
): ForwardProxy | undefined {
  const name = url.protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY";
  const text = (env[name] || env[name.toLowerCase()])?.trim();
  const exceptions = (env.NO_PROXY || env.no_proxy || "").toLowerCase().match(/[^\s,]+/g) ?? [];
  if (!text || isLoopback(url) || exceptions.some((pattern) => isExcepted(url, pattern))) return undefined;
  try {
    const proxy = new URL(text.includes("://") ? text : `http://${text}`);
    if (proxy.protocol === "http:") {
      const credentials = Buffer.from(`${decodeURIComponent(proxy.username)}:${decodeURIComponent(proxy.password)}`);
      const authorization = proxy.username && `Proxy-Authorization: Basic ${credentials.toString("base64")}\r\n`;
      return { host: hostOf(proxy), port: portOf(proxy), authorization };
    }
  } catch {
    // Reported below, without the value, which may contain a password.
  }
  warn(`rowlock: ignoring ${name}: expected http://[user:password@]host[:port]`);
  return undefined;
}

/** Matches one entry of NO_PROXY: `*`, a domain with its subdomains, an IP address or a CIDR range, with an optional port. */
function isExcepted(url: URL, entry: string): boolean {
  const host = hostOf(url);
  const pattern = entry.replace(new RegExp(`:${portOf(url)}$`), "").replace(/^\[|\]$/g, "");
  const [network = "", bits] = pattern.split("/");
  const version = isIP(network);
  if (version === 0) return pattern === "*" || `.${host}`.endsWith(`.${pattern.replace(/^[*.]+/, "")}`);
  const [family, width] = version === 4 ? (["ipv4", 32] as const) : (["ipv6", 128] as const);
  const prefix = bits === undefined ? width : /^\d+$/.test(bits) ? Number(bits) : Number.NaN;
  if (isIP(host) !== version || !(prefix <= width)) return false;
  const range = new BlockList();
  range.addSubnet(network, prefix, family);
  return range.check(host, family);
}

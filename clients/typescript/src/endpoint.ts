// Parses a node's URL, and merges it with the client's options into the settings of that node's connections.

import type { ConnectionOptions } from "node:tls";
import { atLeast } from "./checks.js";
import type { ClientOptions } from "./options.js";

/** How to reach one node. */
export interface Endpoint {
  host: string;
  port: number;
  /** The arguments of AUTH. */
  login: string[];
  tls?: ConnectionOptions;
  caFile?: string;
  clientName?: string;
  socketTimeoutMs: number;
  connectTimeoutMs: number;
  idleTimeoutMs: number;
  maxConnections: number;
  /** How long a call waits behind another's reply on a shared connection. */
  stallMs: number;
}

// All SierraDB libraries take these parameters, so services can share a URL. Times are in seconds.
const PARAMETERS = ["ssl_ca_certs", "socket_timeout", "socket_connect_timeout", "max_connections", "client_name"];
const STALL_MS = 200;
// A call with a short timeout gives up waiting behind another after this share of it.
const STALL_SHARE = 0.25;

/** The URL's query overrides the options. */
export function parseEndpoint(text: string, options: ClientOptions): Endpoint {
  const { url, login } = parseUrl(text);
  const query = Object.fromEntries(url.searchParams);
  const number = (name: string, unit: number, otherwise: number) =>
    atLeast(1, name, name in query ? unit * Number(query[name]) : otherwise);
  const isSecure = url.protocol === "rediss:";
  if (!isSecure && (options.tls || query.ssl_ca_certs)) throw new TypeError("for TLS, begin the URL with rediss://");
  return {
    host: url.hostname.replace(/^\[|\]$/g, ""),
    port: Number(url.port || 9090),
    login,
    tls: isSecure ? { ...options.tls } : undefined,
    caFile: query.ssl_ca_certs,
    clientName: query.client_name ?? options.clientName,
    socketTimeoutMs: number("socket_timeout", 1000, options.socketTimeoutMs ?? 5000),
    connectTimeoutMs: number("socket_connect_timeout", 1000, options.connectTimeoutMs ?? 2000),
    idleTimeoutMs: atLeast(1, "idleTimeoutMs", options.idleTimeoutMs ?? 30_000),
    maxConnections: number("max_connections", 1, options.maxConnections ?? 64),
    stallMs: Math.min(STALL_MS, STALL_SHARE * (options.timeoutMs || Infinity)),
  };
}

function parseUrl(text: string): { url: URL; login: string[] } {
  try {
    const url = new URL(text);
    const login = (url.username ? [url.username, url.password] : url.password ? [url.password] : []).map(
      decodeURIComponent,
    );
    const isKnown = [...url.searchParams.keys()].every((name) => PARAMETERS.includes(name));
    if (/^rediss?:$/.test(url.protocol) && url.hostname && /^\/?0?$/.test(url.pathname + url.hash) && isKnown)
      return { url, login };
  } catch {
    // The parser's error would show the password.
  }
  throw new TypeError(
    "a URL must look like redis://user:password@host:9090, or rediss://... for TLS. Percent-encode special " +
      `characters in the password. The query may have ${PARAMETERS.join(", ")}`,
  );
}

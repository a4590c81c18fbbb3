// Turns the host of a URL into nodes, one for each IP address of its name.
//
// The name is looked up whenever one of its nodes opens a connection, and concurrent callers share a lookup. Until the
// first result, a host has one node without an address. An address that the name has lost stays a node while it has an
// open connection, because some name servers give another selection each time.

import { type LookupAddress, lookup } from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import { Unreached } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Node } from "./node.js";
import { now } from "./waiting.js";

// A lookup's result is kept for this long, so that it serves the retry of a call that has stopped waiting for it.
const RESULT_MS = 1000;

export class Host {
  nodes: Node[];
  #lookup?: Promise<void>;
  #expiresAt = 0;

  constructor(
    private readonly endpoint: Endpoint,
    private readonly closed: AbortSignal,
  ) {
    this.nodes = [this.#newNode()];
  }

  #newNode(ip?: string): Node {
    const node: Node = new Node(this.endpoint, this.closed, () => this.#locate(node));
    node.ip = ip;
    return node;
  }

  /** Returns the node's address, if that still belongs to this host. */
  async #locate(node: Node): Promise<string> {
    if (now() >= this.#expiresAt) this.#lookup = this.#update();
    await this.#lookup;
    if (node.ip && this.nodes.includes(node)) return node.ip;
    throw new Unreached(`${node.ip} is no longer an address of ${this.endpoint.host}`);
  }

  async #update(): Promise<void> {
    this.#expiresAt = Infinity;
    try {
      const found = new Set(await addressesOf(this.endpoint));
      if (!found.size) throw new Error(`${this.endpoint.host} has no address`);
      for (const node of this.nodes) node.ip ??= [...found][0];
      // The known nodes keep their order, so that a client which tries them in turn reaches each.
      const kept = this.nodes.filter((node) => found.delete(`${node.ip}`) || node.isConnected);
      this.nodes = [...kept, ...[...found].map((ip) => this.#newNode(ip))];
      this.#expiresAt = now() + RESULT_MS;
    } catch (error) {
      this.#expiresAt = 0;
      throw error;
    }
  }
}

/** Looks the host up as Node's sockets would, with those of their options that the application has put into `tls`. */
async function addressesOf({ host, tls = {} }: Endpoint): Promise<string[]> {
  const name = tls.host ?? host;
  if (isIP(name) || tls.path || tls.socket) return [name];
  const { family, hints } = tls as { family?: number; hints?: number };
  const lookUp = tls.lookup ?? (lookup as LookupFunction);
  const found = await new Promise<string | LookupAddress[]>((resolve, reject) =>
    lookUp(name, { family, hints, all: true }, (error, result) => (error ? reject(error) : resolve(result))),
  );
  return typeof found === "string" ? [found] : found.map(({ address }) => address);
}

// Looks up the IP addresses of a node's host name, for new connections. Concurrent callers share one lookup, and
// addresses to which a connection has failed are tried last.

import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { now } from "./waiting.js";

// A lookup's result is kept for this long, so that it serves the retry of a call that has stopped waiting for it.
const RESULT_MS = 1000;

export class Addresses {
  #lookup?: Promise<string[]>;
  #expiresAt = 0;
  #failedAt = new Map<string, number>();

  constructor(private readonly host: string) {}

  /** Returns the addresses in the order in which to try them: the one that has failed last comes at the end. */
  async inOrder(): Promise<string[]> {
    if (isIP(this.host)) return [this.host];
    if (!this.#lookup || now() >= this.#expiresAt) this.#lookup = this.#lookUp();
    const found = await this.#lookup;
    this.#failedAt = new Map(found.map((address) => [address, this.#failedAt.get(address) ?? 0]));
    return [...this.#failedAt].sort(([, a], [, b]) => a - b).map(([address]) => address);
  }

  /** Records a failure, so that the next connection tries the other addresses first. */
  onFailure(address: string): void {
    this.#failedAt.set(address, now());
  }

  async #lookUp(): Promise<string[]> {
    this.#expiresAt = Infinity;
    try {
      const found = await lookup(this.host, { all: true });
      this.#expiresAt = now() + RESULT_MS;
      return found.map(({ address }) => address);
    } catch (error) {
      this.#expiresAt = 0;
      throw error;
    }
  }
}

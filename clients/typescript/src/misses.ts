// Remembers the nodes that one call has failed to reach, and so tells how that call goes on. Each address of a URL's
// host name is a node, and the nodes of one URL share their endpoint.

import { type Failure, Unreached } from "./connection.js";
import type { Node } from "./node.js";

export class Misses {
  readonly #failures = new Map<Node, Failure>();

  /** Notes the failure, if the node couldn't be connected to or its certificate was rejected. */
  add(node: Node, failure: Failure): void {
    if (failure instanceof Unreached) this.#failures.set(node, failure);
    else this.#failures.delete(node);
  }

  /**
   * Tells whether a failed try goes on at `next` without a pause, because that is an untried address of the same name.
   * Even a call without retries must get from the ::1 of localhost to its 127.0.0.1.
   */
  leadTo(next: Node, failed: Node): boolean {
    return next.endpoint === failed.endpoint && this.#failures.has(failed) && !this.#failures.has(next);
  }

  /**
   * Returns a rejection of a certificate if retries are pointless: no node was reached, and each URL has had such a
   * rejection. A single node's certificate may just have expired.
   */
  finalRejection(listed: readonly Node[]): [Node, Failure] | undefined {
    const rejections = [...this.#failures].filter(([, { code }]) => code === "TLS");
    const isHopeless = (node: Node) =>
      this.#failures.has(node) && rejections.some(([{ endpoint }]) => endpoint === node.endpoint);
    return listed.every(isHopeless) ? rejections.at(-1) : undefined;
  }
}

// Chooses the node that gets a request: the leader of its stream's bucket (shard) if that is known, or else a listed
// node, which is any address of the client's URLs. Any node answers correctly, so the leader only saves a hop.
//
// ELEADER's table, which is fetched again after TABLE_MS, names each bucket's leader and each node's boot id, a number
// that changes when the node restarts. A leader's announced address may lead elsewhere from here, even to another
// store. So a node is used as a leader only after it has named the boot id that the listed nodes have for that leader.
// The search for it avoids a node that has failed, for a time that doubles.
//
// A stream's bucket is its partition, which follows from a hash of its name, modulo the number of buckets. A name that
// begins with `$` has no single bucket.

import type { Failure } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Host } from "./host.js";
import { partitionNumberOf } from "./keys.js";
import type { Node } from "./node.js";
import { asMap } from "./resp.js";
import { now } from "./waiting.js";

const TABLE_MS = 5000;
// A call that can do without a node's table waits at most this long for it.
const ASK_MS = 1000;
const AVOID_MS_MIN = 5000;
const AVOID_MS_MAX = 600_000;
const NUMBERS_MAX = 4096;

/** The reply to ELEADER. `leaders` are by bucket, `boots` by node index, and `node` is the replying node's index. */
interface Table {
  partitions: number;
  leaders: Leader[];
  node: number;
  boots: number[];
}

interface Leader {
  node: number | null;
  host: Buffer | null;
  port: number | null;
}

export class Router {
  current: Node;
  readonly #hosts: Host[];
  readonly #announced = new Map<string, Host>();
  readonly #byBoot = new Map<number, Node>();
  readonly #avoided = new WeakMap<Node, { until: number; ms: number }>();
  readonly #numbers = new Map<string, number>();
  #table?: Table;
  #tableUntil = 0;
  /** The newest table that a node has given, of which only the numbers of partitions and buckets count. */
  #layout?: Table;

  constructor(
    endpoints: Endpoint[],
    private readonly routes: boolean,
    private readonly closed: AbortSignal,
  ) {
    this.#hosts = endpoints.map((endpoint) => new Host(endpoint, closed));
    const [first] = this.listed;
    if (!first) throw new TypeError("expected the URL of at least one node, such as redis://localhost:9090");
    this.current = first;
    closed.addEventListener("abort", () => {
      for (const node of this.nodes()) node.closeIdle();
    });
  }

  /** The nodes of the client's URLs. A name has one until it has been looked up. */
  get listed(): Node[] {
    return this.#hosts.flatMap(({ nodes }) => nodes);
  }

  get isClosed(): boolean {
    return this.closed.aborted;
  }

  get hasSeveralBuckets(): boolean {
    return (this.#layout?.leaders.length ?? 0) > 1;
  }

  nodes(): Node[] {
    return [...this.#hosts, ...this.#announced.values()].flatMap(({ nodes }) => nodes);
  }

  /** Returns nothing unless all of these streams are known to be in one bucket. */
  bucketOf(streams: readonly string[]): number | undefined {
    if (!this.#layout) return undefined;
    const { partitions, leaders } = this.#layout;
    let bucket: number | undefined;
    for (const stream of streams) {
      const own = stream.startsWith("$") ? undefined : (this.#numberOf(stream) % partitions) % leaders.length;
      if (own === undefined || own !== (bucket ?? own)) return undefined;
      bucket = own;
    }
    return bucket;
  }

  /** Returns a number for each partition key of these streams, in ascending order. Few keys have the same number. */
  numbersOf(streams: readonly string[]): number[] {
    const numbers = streams.filter((stream) => !stream.startsWith("$")).map((stream) => this.#numberOf(stream));
    return [...new Set(numbers)].sort((a, b) => a - b);
  }

  /** Asks for the numbers of partitions and buckets now and then. With `routes`, `choose` does that instead. */
  async learnLayout(node: Node, until: number, signal?: AbortSignal): Promise<void> {
    if (this.routes || now() < this.#tableUntil) return;
    this.#tableUntil = now() + TABLE_MS;
    await this.#ask(node, until, Infinity, signal);
  }

  async choose(stream: string | undefined, until: number, signal?: AbortSignal): Promise<Node> {
    if (!stream || !this.routes || stream.startsWith("$")) return this.current;
    if (now() >= this.#tableUntil) {
      this.#tableUntil = now() + TABLE_MS;
      this.#table = await this.#fetchTable(until, signal);
    }
    const table = this.#table;
    if (!table || table.boots.length < 2) return this.current;
    const leader = table.leaders[(this.#numberOf(stream) % table.partitions) % table.leaders.length];
    const boot = table.boots[leader?.node ?? -1];
    if (!leader || !boot) return this.current;
    if (!this.#byBoot.has(boot)) await this.#search(table, leader, boot, until, signal);
    return this.#byBoot.get(boot) ?? this.current;
  }

  /** Notes that a node has failed, so that the next request goes to another listed node if there is one. */
  onFailure(node: Node): void {
    if (node === this.current) {
      const { listed } = this;
      const at = listed.indexOf(node);
      // An address that its name has lost is followed by the first that the name has now.
      const next =
        at < 0 ? listed.find(({ endpoint }) => endpoint === node.endpoint) : listed[(at + 1) % listed.length];
      this.current = next ?? node;
    }
    for (const [boot, known] of this.#byBoot) if (known === node) this.#byBoot.delete(boot);
    this.#avoid(node);
  }

  /** A command's commit follows its read, so the hash of its stream's name is kept for a while. */
  #numberOf(stream: string): number {
    let number = this.#numbers.get(stream);
    if (number === undefined) {
      if (this.#numbers.size >= NUMBERS_MAX) this.#numbers.clear();
      number = partitionNumberOf(stream);
      this.#numbers.set(stream, number);
    }
    return number;
  }

  /** Starts a time in which the search skips this node. Returns false if the node is avoided already. */
  #avoid(node: Node): boolean {
    const last = this.#avoided.get(node) ?? { until: 0, ms: 0 };
    if (now() < last.until) return false;
    const ms = Math.min(Math.max(2 * last.ms, AVOID_MS_MIN), AVOID_MS_MAX);
    this.#avoided.set(node, { until: now() + ms, ms });
    return true;
  }

  /** Asks the current node, and after a failure the other addresses of its name. */
  async #fetchTable(until: number, signal?: AbortSignal): Promise<Table | undefined> {
    const { endpoint } = this.current;
    const limitMs = this.#table ? ASK_MS : Infinity;
    for (const asked = new Set<Node>(); this.current.endpoint === endpoint && !asked.has(this.current);) {
      asked.add(this.current);
      const table = await this.#ask(this.current, until, limitMs, signal);
      if (table) return table;
    }
    return undefined;
  }

  async #search({ boots }: Table, leader: Leader, boot: number, until: number, signal?: AbortSignal): Promise<void> {
    for (const known of this.#byBoot.keys()) if (!boots.includes(known)) this.#byBoot.delete(known);
    const candidates = new Set(this.#candidatesFor(leader));
    for (const node of candidates) {
      // It is avoided while it is asked, so that other calls don't wait for it as well.
      if ([...this.#byBoot.values()].includes(node) || !this.#avoid(node)) continue;
      const table = await this.#ask(node, until, ASK_MS, signal);
      const own = table?.boots[table.node];
      if (own && boots.includes(own)) this.#avoided.delete(node);
      if (own === boot || signal?.aborted) return;
      for (const found of this.#candidatesFor(leader)) candidates.add(found); // a lookup may have added addresses
    }
  }

  /** Returns the listed nodes, those with the leader's announced address first. If none has it, it comes last. */
  #candidatesFor({ host, port }: Leader): Node[] {
    const { listed } = this;
    if (!host || !port) return listed;
    const [name, address] = [host.toString(), `${host}:${port}`];
    const likely = listed.filter((node) => node.address === address || `${node.ip}:${node.endpoint.port}` === address);
    if (likely.length) return [...likely, ...listed];
    const announced =
      this.#announced.get(address) ?? new Host({ ...this.current.endpoint, host: name, port }, this.closed);
    this.#announced.set(address, announced);
    return [...listed, ...announced.nodes];
  }

  /** Fetches a node's table, in at most half of the time left: a silent node must leave some for the request itself. */
  async #ask(node: Node, until: number, limitMs: number, signal?: AbortSignal): Promise<Table | undefined> {
    try {
      const end = Math.min((now() + until) / 2, now() + limitMs);
      const table = asMap<Table>((await node.send([["ELEADER"]], end, signal))[0]);
      const boot = table.boots?.[table.node];
      if (!boot) return undefined;
      if (this.listed.includes(node) || this.#table?.boots.includes(boot)) {
        this.#byBoot.set(boot, node);
        this.#layout = table;
      }
      return { ...table, leaders: table.leaders.map(asMap<Leader>) };
    } catch (error) {
      if ((error as Failure).code === "CONNECTION" && !signal?.aborted) this.onFailure(node);
      return undefined;
    }
  }
}

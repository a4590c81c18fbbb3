// Gets one try of a request a place among its node's connections. No stream or bucket can take all places.
//
// A bucket is a shard of the store. A node has a semaphore of `maxConnections` places, and a seat is a permit that this
// try holds. Half of the places are common. A request that finds none of those must first get a seat in the smaller
// shares of its partition keys and of its bucket, so a locked stream or a stopped bucket leaves places for the others.
// A single command within one bucket may instead join a lane, a pipelined connection that many calls share, and then
// needs no seat. Nor does an unpooled request, such as a blocking read.

import type { Lane } from "./lane.js";
import type { Node } from "./node.js";
import type { Router } from "./router.js";
import type { RequestOptions } from "./session.js";
import { quietFor, type Semaphore } from "./waiting.js";

// A request whose tries have no deadline waits at least this long for a connection.
const QUEUE_MS_MIN = 5000;
// A client that doesn't route requests to their leaders doesn't know the buckets. It asks for them once more than this
// many places of a node are taken.
const BUSY_PLACES_MIN = 3;

/** Describes a single command: the kind of lane that it may share, or "alone", and the streams that it involves. */
export interface Traffic {
  kind: "reads" | "commits" | "alone";
  streams: readonly string[];
}

/** Where one try is sent. Its owner must call `leave`. */
export class Place {
  lane?: Lane;
  /** The time ran out while it waited. */
  isRefused = false;
  #laneKey?: number;
  #hasWaited = false;
  #seats: Semaphore[] = [];
  /** The numbers of the partition keys whose shares it has asked for. */
  #keys: number[] = [];

  constructor(
    private readonly router: Router,
    private readonly options: RequestOptions,
    public node: Node,
  ) {}

  /** Returns true if the request needs no seat, so that `takeSeats` can be skipped. */
  joinLane(): boolean {
    const { traffic, isUnpooled } = this.options;
    const bucket = traffic && traffic.kind !== "alone" ? this.router.bucketOf(traffic.streams) : undefined;
    if (bucket !== undefined) {
      this.#laneKey = 2 * bucket + Number(traffic?.kind === "commits");
      this.lane = this.node.laneOf(this.#laneKey);
    }
    return Boolean(this.lane || isUnpooled);
  }

  /**
   * Waits for the seats until `deadline`, or sets `isRefused`. `until` ends a try, and is infinite if tries have no
   * limit. After a wait it chooses the node again, which may have failed.
   */
  async takeSeats(deadline: number, until: number): Promise<void> {
    const { router, node } = this;
    const { stream, signal } = this.options;
    const patience = until < Infinity ? () => deadline : quietFor(QUEUE_MS_MIN, () => 0);
    const end = () => Math.max(deadline, patience());
    this.#hasWaited = false;
    for (const share of this.#tryTake(node.common) ? [] : this.#shares()) {
      if (this.#tryTake(share)) continue;
      await this.#waitFor(share, end);
      if (this.isRefused) return;
      if (this.#tradeForCommon()) break;
    }
    if (!this.#tryTake(node.places)) await this.#waitFor(node.places, end);
    if (this.isRefused) return;
    if (node.places.taken > BUSY_PLACES_MIN) await router.learnLayout(node, until, signal);
    if (!this.#hasWaited) return;
    const chosen = await router.choose(stream, until, signal); // the calls before it may have found that node silent
    if (chosen !== node) this.leave();
    this.node = chosen;
    if (this.joinLane()) return this.leave();
    if (chosen !== node) return this.takeSeats(deadline, until);
  }

  /** Releases the seats. After a reply, the connection and its seat may instead become its bucket's missing lane. */
  leave(hasReply = false): void {
    if (hasReply && this.#seats.length && this.#laneKey !== undefined && this.node.openLane(this.#laneKey)) {
      this.#seats.pop();
    }
    for (const seats of this.#seats.splice(0)) seats.release();
    for (const number of this.#keys.splice(0)) this.node.forgetKeyShare(number);
    if (this.lane && this.router.isClosed) this.node.closeIdle();
  }

  /** Gives up its shares if a common place has come free. Otherwise a busy key's waiters would pass a few at a time. */
  #tradeForCommon(): boolean {
    if (!this.node.common.tryAcquire()) return false;
    this.leave();
    this.#seats.push(this.node.common);
    return true;
  }

  /** All requests pass their shares in one order, so no two wait for each other. */
  *#shares(): Generator<Semaphore> {
    const { router, node } = this;
    const { stream, traffic } = this.options;
    const streams = traffic?.streams ?? (stream ? [stream] : []);
    this.#keys = router.numbersOf(streams);
    for (const number of this.#keys) yield node.keyShareOf(number);
    if (router.hasSeveralBuckets) yield node.shareOf(router.bucketOf(streams));
  }

  #tryTake(seats: Semaphore): boolean {
    const isFree = seats.tryAcquire();
    if (isFree) this.#seats.push(seats);
    return isFree;
  }

  async #waitFor(seats: Semaphore, end: () => number): Promise<void> {
    this.#hasWaited = true;
    this.isRefused = !(await seats.acquire(end, this.options.signal));
    if (!this.isRefused) this.#seats.push(seats);
  }
}

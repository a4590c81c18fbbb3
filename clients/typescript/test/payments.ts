// Implements three releases of a payment service, with which the conformance suite tests a rolling change of schema.
//
// Release 0 reads and writes `Payment` in euros. Releases 1 and 2 read that as `Paid` in cents, through an upcaster.
// Release 1 still writes the old form, and release 2 writes `Paid` in schema version 2. `Snapshot` is an application's
// type with the name of the library's own. `store_incomplete` appends events that the library must refuse.

import { type Client, type Codec, type Fold, jsonCodec, type RecordedEvent } from "../src/index.js";

type Paid = { cents: number; note: string };
export type Payment =
  | { type: "Payment"; data: { euros: number } }
  | { type: "Paid"; data: Paid }
  | { type: "Snapshot"; data: { photo: string } }
  | { type: "Wrapped"; data: { amount: unknown } };

/** Stands for a validator's `parse`. */
function having<T extends object>(name: string): (json: T) => T {
  return (json) => {
    if (!(name in json)) throw new TypeError(`${name} is required`);
    return json;
  };
}

export function codecOf(release: number): Codec<Payment> {
  const common = { Snapshot: { parse: having<{ photo: string }>("photo") }, Wrapped: {} };
  if (release === 0) {
    return jsonCodec<Exclude<Payment, { type: "Paid" }>>({ ...common, Payment: { parse: having("euros") } });
  }
  const downcast = ({ cents, note }: Paid) => ({ euros: Math.trunc(cents / 100), note });
  return jsonCodec<Exclude<Payment, { type: "Payment" }>>({
    ...common,
    Paid: {
      upcasters: [({ euros, note = "" }) => ({ cents: 100 * euros, note })],
      aliases: ["Payment"],
      writes: release === 1 ? { version: 1, downcast, type: "Payment" } : { version: 2 },
    },
  });
}

function add(sum: number, event: RecordedEvent<Payment>): number {
  return sum + (event.type === "Payment" ? 100 * event.data.euros : event.type === "Paid" ? event.data.cents : 0);
}

const total: Fold<number, Payment> = { initialState: () => 0, evolve: add, snapshots: { schema: "cents 1", every: 5 } };

export class Payments {
  constructor(
    private readonly db: Client<Payment>,
    private readonly release: number,
  ) {}

  /** Appends a payment, and returns the stream's total in cents before it. */
  async pay(stream: string, cents: number): Promise<number> {
    let before = 0;
    await this.db.decide(async (view) => {
      before = await view.fold(stream, total);
      return this.release
        ? { stream, type: "Paid", data: { cents, note: "tea" } }
        : { stream, type: "Payment", data: { euros: cents / 100 } };
    });
    return before;
  }

  /**
   * Sums the payments of a key such as `$all`, in the streams whose names contain the prefix. Using a Snapshot's `data`
   * would throw if one of the library's own were parsed as the application's.
   */
  async tally(key: string, prefix: string): Promise<number> {
    let sum = 0;
    for await (const { items } of this.db.project(key, { follow: false, erasures: false })) {
      for (const item of items) {
        if (item.kind !== "event" || !item.stream.includes(prefix)) continue;
        if (item.type === "Snapshot") void item.data;
        sum = add(sum, item);
      }
    }
    return sum;
  }

  /** Appends an event with a Date, which comes back as a string, or else with a schema version that it lacks. */
  async store_incomplete(stream: string, how: string): Promise<void> {
    await this.db.append(
      how === "field"
        ? { stream, type: "Wrapped", data: { amount: { giver: new Date() } } }
        : { stream, type: "Snapshot", data: { photo: "" }, metadata: { schema_version: 7 } },
    );
  }
}

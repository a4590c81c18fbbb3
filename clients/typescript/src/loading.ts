// Reads streams and queries for an application's function: a command, which is a call of `decide`, or a handler.
//
// Each read returns a token, by which the commit checks that nothing of it has been erased since. The commit also
// checks that nothing was added, so a command may read stale data at first, and keep its rows for the next try. After a
// conflict it reads only what is new, linearizably. On a contended source, it first waits for its turn among this
// client's commands. A source is contended once `contention.note` has seen its last event change between two reads of a
// command.
//
// A row is an undecoded event. It begins with its version in the stream and its position in the global order.

import type { Contention } from "./contention.js";
import type { ConflictError } from "./errors.js";
import type { Row } from "./events.js";
import { queryWords, type Source } from "./query.js";
import { Cursor, type State } from "./reading.js";
import type { Limits, Session } from "./session.js";

// A busy stream must not starve a function that stores nothing. After this many conflicts, its linearizable reads are
// no longer checked.
const CONFIRMATIONS_MAX = 5;

/**
 * A source's rows, complete up to the version or position `last`. `state` has the source's bounds from the newest read,
 * and `token` is from the oldest.
 */
export interface Loaded {
  rows: Row[];
  last?: bigint;
  state: State;
  token?: string;
}

/**
 * Reads for one function, through all its tries. A handler has no `contention`. It may act outside the store, so its
 * reads are always linearizable, and reuse nothing.
 */
export class Loader {
  #earlier = new Map<string, Loaded>();
  #conflicts = 0;

  constructor(
    readonly session: Session,
    readonly limits: Limits,
    private readonly contention?: Contention,
  ) {}

  /** Whether a try that stores nothing must still have its reads checked. */
  get confirms(): boolean {
    return this.#conflicts < CONFIRMATIONS_MAX;
  }

  /** Notes a conflict. The next try reads only what is new, unless something was erased. */
  retry(conflict: ConflictError): void {
    this.#conflicts++;
    if (conflict.kind === "erased") this.#earlier = new Map();
  }

  /** The keys of personal fields are fetched for each try, also those of the rows that it reuses. */
  async load(source: Source, after?: bigint): Promise<Loaded> {
    const loaded = await this.#loadRows(source, after);
    if (this.session.keyring.hasSecret) await this.session.keyring.fetchFor(loaded.rows, this.limits);
    return loaded;
  }

  async #loadRows(source: Source, after?: bigint): Promise<Loaded> {
    const { contention, limits } = this;
    if (!contention) return this.#read(source, after, true);
    const name = typeof source === "string" ? source : `$${JSON.stringify([source.key, queryWords(source)])}`;
    const [earlier, range] = [this.#earlier, `${after} ${name}`];
    if (contention.needsTurn(name)) await contention.takeTurn(name, limits.deadline, limits.signal);
    let loaded: Loaded;
    do {
      const linearizable = this.#conflicts > 0 || contention.hasQueued;
      loaded = await this.#read(source, after, linearizable, this.confirms ? earlier.get(range) : undefined);
      earlier.set(range, loaded);
      contention.note(name, loaded.rows.at(-1)?.[1]);
    } while (contention.needsTurn(name) && (await contention.takeTurn(name, limits.deadline, limits.signal)));
    return loaded;
  }

  /** Continues after an earlier read, if given. That read's token is kept, so the commit checks its rows too. */
  async #read(source: Source, after: bigint | undefined, linearizable: boolean, earlier?: Loaded): Promise<Loaded> {
    const options = { after: earlier ? earlier.last : after, linearizable, withState: true, ...this.limits };
    const cursor = new Cursor(this.session, source, options);
    const rows: Row[] = [];
    while (cursor.hasMore) rows.push(...(await cursor.page()));
    const { last, state = {} } = cursor;
    if (!earlier) return { rows, last, state, token: state.token?.toString() };
    // Events that a trim has dropped from the stream's start since then are left out.
    const kept = earlier.rows.filter(([version]) => version >= (state.first ?? 0));
    return { rows: kept.concat(rows), last, state, token: earlier.token };
  }
}

import type { Contention } from "./contention.js";
import type { ConflictError } from "./errors.js";
import type { Row } from "./events.js";
import { queryWords, type Source } from "./query.js";
import { Cursor, type State } from "./reading.js";
import type { Limits, Session } from "./session.js";

// A busy stream must not starve a function that stores nothing. After so many conflicts, its linearizable reads stand.
const CONFIRMATIONS_MAX = 5;

/** `last` is as in Cursor. `state` is that of the newest request, and `token` that of the oldest. */
export interface Loaded {
  rows: Row[];
  last?: bigint;
  state: State;
  token?: string;
}

/**
 * Reads for one function, through all its tries. A command's first reads may be stale, since its commit checks them.
 * A handler has no `contention`. It may act outside the store, so its reads are always whole and linearizable.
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

  /** The next try reads only what is new, unless something was erased. */
  retry(conflict: ConflictError): void {
    this.#conflicts++;
    if (conflict.kind === "erased") this.#earlier = new Map();
  }

  async load(source: Source, after?: bigint): Promise<Loaded> {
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

  /** Goes on behind an earlier read, whose token will tell whether that still holds. */
  async #read(source: Source, after: bigint | undefined, linearizable: boolean, earlier?: Loaded): Promise<Loaded> {
    const options = { after: earlier ? earlier.last : after, linearizable, withState: true, ...this.limits };
    const cursor = new Cursor(this.session, source, options);
    const rows: Row[] = [];
    while (cursor.hasMore) rows.push(...(await cursor.page()));
    const { last, state = {} } = cursor;
    if (!earlier) return { rows, last, state, token: state.token?.toString() };
    const kept = earlier.rows.filter(([version]) => version >= (state.first ?? 0));
    return { rows: kept.concat(rows), last, state, token: earlier.token };
  }
}

// Selects what a projection or a read model gets: the events of a key in the global order that pass a filter, and the
// erasures that may concern them. These are its items.
//
// The server filters the events, and merges in the records of its deletion log. Nothing tells the type or the tags that
// an erased event had, so an erasure is dropped only for its stream's name. A checkpoint is a position in the global
// order, an @, and the id of the store's history, by which the server notices a restore.
//
// A subject is forgotten when version 0 of its key's stream is erased. A category gets only its own streams' erasures, so
// those of the keys are read from their category, over the same positions.

import { ALL_FIELDS, eventOf, type RecordedEvent, type Row } from "./events.js";
import { withJson } from "./json.js";
import { bareName, KEY_CATEGORY, keyStreamOf } from "./keys.js";
import { isSubject } from "./personal.js";
import { isOrdered, type ScanFilter, scanFilterWords } from "./query.js";
import { PAGE_EVENTS, type Page } from "./reading.js";
import { asMap, type Word, wantingText } from "./resp.js";
import type { RequestOptions, Session } from "./session.js";

/** Events of this stream have lost their content, so a read model must drop what it took from them. */
export interface Erasure {
  kind: "erasure";
  stream: string;
  /** All versions below this one are erased, and so are those of `versions`. */
  below: number;
  versions: number[];
  position: bigint;
}

/** The erasure of a subject's key. */
export interface Forgotten {
  kind: "forgotten";
  subject: string;
  stream: string;
  position: bigint;
}

/** A page, with the subjects that were forgotten within its positions, each once. */
export interface Selected extends Page {
  forgotten: Forgotten[];
}

// The filter keeps the keys themselves out. The deletion log passes any filter.
const KEY_ERASURES = ["COUNT", PAGE_EVENTS, ...ALL_FIELDS, "DELETIONS", "EVENT", 1, "Deleted"];

export class Selection {
  readonly #words: Word[];
  /** The literal beginning of each pattern. */
  readonly #prefixes: string[];

  constructor(
    readonly key: string,
    readonly filter: ScanFilter,
    private readonly erasures = true,
    private readonly forgets = false,
  ) {
    if (!isOrdered(key)) throw new TypeError(`a projection reads $all, $ce-NAME, $et-TYPE or $tag-TAG, not '${key}'`);
    if (/^\$\w+-$/.test(key)) throw new TypeError(`the key ${key} lacks a name: add a category, a type or a tag`);
    const hasDeletions = erasures || (forgets && !key.startsWith("$ce-"));
    this.#words = [...ALL_FIELDS, ...(hasDeletions ? ["DELETIONS"] : []), ...scanFilterWords(filter)];
    this.#prefixes = filter.match?.length ? filter.match.map((pattern) => pattern.replace(/[*?[\\].*/s, "")) : [""];
  }

  /** Returns the same selection, which does or doesn't find the forgotten subjects. */
  forgetting(forgets: boolean): Selection {
    return forgets === this.forgets ? this : new Selection(this.key, this.filter, this.erasures, forgets);
  }

  /** Reads the page after a checkpoint. `words` are further options of ESCAN. */
  async scan(session: Session, checkpoint: string, words: Word[], limits: RequestOptions): Promise<Selected> {
    const command = wantingText(["ESCAN", this.key, "-", "+", "AFTER", checkpoint, ...words, ...this.#words]);
    const page = asMap<Page>(await session.ask(command, limits));
    if (!this.forgets) return { ...page, forgotten: [] };
    const end = positionOf(`${page.checkpoint}`);
    const rows = this.key.startsWith("$ce-") ? await keyErasures(session, checkpoint, end, limits) : page.events;
    return { ...page, forgotten: forgottenIn(rows) };
  }

  /**
   * Throws if the store refuses the selection, or lacks events before the checkpoint. The range is empty, so that the
   * server searches nothing.
   */
  async confirm(session: Session, checkpoint: string, signal?: AbortSignal): Promise<void> {
    const range = ["-", positionOf(checkpoint), "AFTER", checkpoint];
    await session.ask(["ESCAN", this.key, ...range, "COUNT", 0, ...this.#words], { signal });
  }

  /** Returns the event itself, or for a record of the deletion log its erasures. */
  itemsOf(event: RecordedEvent): (RecordedEvent | Erasure)[] {
    if (event.stream !== "$deletions") return [event];
    return this.erasures ? erasuresIn(event).filter(({ stream }) => this.#mayHave(stream)) : [];
  }

  /** A category `$ce-NAME` has the streams that begin with NAME and a - or :. */
  #mayHave(stream: string): boolean {
    const [{ key }, name] = [this, bareName(stream)];
    const isInCategory = !key.startsWith("$ce-") || ["-", ":"].some((mark) => `$ce-${name}`.startsWith(key + mark));
    return isInCategory && this.#prefixes.some((prefix) => name.startsWith(prefix) || stream.startsWith(prefix));
  }
}

export function positionOf(checkpoint: string): bigint {
  return BigInt(checkpoint.replace(/@.*/, ""));
}

/** Reads the deletion log of the keys' streams, after a checkpoint and up to the position `end`. */
async function keyErasures(session: Session, after: string, end: bigint, limits: RequestOptions): Promise<Row[]> {
  const rows: Row[] = [];
  for (let checkpoint = after; positionOf(checkpoint) < end;) {
    const command = wantingText(["ESCAN", `$ce-${KEY_CATEGORY}`, "-", end, "AFTER", checkpoint, ...KEY_ERASURES]);
    const page = asMap<Page>(await session.ask(command, limits));
    rows.push(...page.events);
    if (!page.has_more) break;
    checkpoint = `${page.checkpoint}`;
  }
  return rows;
}

function forgottenIn(rows: Row[]): Forgotten[] {
  const found = new Map<string, Forgotten>();
  for (const row of rows) {
    if (`${row[9]}` !== "$deletions") continue;
    for (const { stream, below, versions, position } of erasuresIn(eventOf(row, ""))) {
      const subject = stream.slice(keyStreamOf("").length);
      const isKey = stream === keyStreamOf(subject) && isSubject(subject) && (below > 0 || versions.includes(0));
      if (isKey && !found.has(subject)) found.set(subject, { kind: "forgotten", subject, stream, position });
    }
  }
  return [...found.values()];
}

/**
 * Returns the erasures that one event of the deletion log records. A trim, which drops a stream's oldest events, erases
 * nothing.
 */
function erasuresIn({ type, metadata, position }: RecordedEvent): Erasure[] {
  if (type !== "Erased" && type !== "Deleted") return [];
  return (metadata.streams as { stream: string; erased_below?: number; erased?: number[] }[])
    .map(({ stream, erased_below: below = 0, erased: versions = [] }) =>
      withJson({ kind: "erasure" as const, stream, below, versions, position }),
    )
    .filter(({ below, versions }) => below || versions.length);
}

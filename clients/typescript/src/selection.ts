// Selects what a projection or a read model gets: the events of a key in the global order that pass a filter, and the
// erasures that may concern them. These are its items.
//
// The server filters the events, and merges in the records of its deletion log. Nothing tells the type or the tags that
// an erased event had, so an erasure is dropped only for its stream's name. A checkpoint is a position in the global
// order, an @, and the id of the store's history, by which the server notices a restore.

import { ALL_FIELDS, type RecordedEvent } from "./events.js";
import { withJson } from "./json.js";
import { bareName } from "./keys.js";
import { isOrdered, type ScanFilter, scanFilterWords } from "./query.js";
import type { Page } from "./reading.js";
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

export class Selection {
  readonly #words: Word[];
  /** The literal beginning of each pattern. */
  readonly #prefixes: string[];

  constructor(
    readonly key: string,
    readonly filter: ScanFilter,
    private readonly erasures = true,
  ) {
    if (!isOrdered(key)) throw new TypeError(`a projection reads $all, $ce-NAME, $et-TYPE or $tag-TAG, not '${key}'`);
    if (/^\$\w+-$/.test(key)) throw new TypeError(`the key ${key} lacks a name: add a category, a type or a tag`);
    this.#words = [...ALL_FIELDS, ...(erasures ? ["DELETIONS"] : []), ...scanFilterWords(filter)];
    this.#prefixes = filter.match?.length ? filter.match.map((pattern) => pattern.replace(/[*?[\\].*/s, "")) : [""];
  }

  /** Reads the page after a checkpoint. `words` are further options of ESCAN. */
  async scan(session: Session, checkpoint: string, words: Word[], limits: RequestOptions): Promise<Page> {
    const command = wantingText(["ESCAN", this.key, "-", "+", "AFTER", checkpoint, ...words, ...this.#words]);
    return asMap(await session.ask(command, limits));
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

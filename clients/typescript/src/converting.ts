// Turns an application's events into clauses of ECOMMIT, and rows of replies into its events.
//
// The content passes through the application's codec, if it has one. An event's schema version is in
// `metadata.schema_version`, and is 1 if that is absent. Upcasters turn the JSON of each version into that of the next.
// Unless `checks` is off, an event that wouldn't be read back equal is refused before it is sent.
//
// ECOMMIT is the server's atomic append. `refuseLosses` throws for a value that JSON would lose, and `findLoss` returns
// the path at which a decoded copy differs. A fold computes a state from events, and snapshots cache that state.

import { isRecord } from "./checks.js";
import { type Codec, JsonCodec, upcast } from "./codec.js";
import { DecodingError } from "./errors.js";
import {
  eventOf,
  type Metadata,
  type NewEvent,
  parse,
  type RecordedEvent,
  type Row,
  type StoredEvent,
} from "./events.js";
import { bareName } from "./keys.js";
import { findLoss, refuseLosses } from "./losses.js";
import type { ClientOptions } from "./options.js";
import { joinTags } from "./query.js";
import type { Word } from "./resp.js";

const VERSIONS_READ_MAX = 1000;

/** An event's content for the server. Without a `version`, the metadata's own schema version stays. */
export interface Content {
  type: string;
  bytes: string | Buffer;
  version?: number;
}

/** Without a codec, `data` is JSON or bytes, and any type is known. */
export class Converter {
  readonly #codec?: Codec;
  readonly #upcasters: Map<string, readonly ((json: unknown) => unknown)[] | undefined>;
  readonly #checks: boolean;
  /** The schema versions that events have stated. Metadata with one of them may be a copy. */
  readonly #versionsRead = new Set<unknown>();

  constructor(
    { codec, upcasters, checks = true }: Pick<ClientOptions, "codec" | "upcasters" | "checks"> = {},
    private readonly warnOnce: (text: string) => void = () => {},
  ) {
    if (codec && upcasters) throw new TypeError("a client with a codec takes no upcasters: give them to the codec");
    this.#codec = codec;
    this.#upcasters = new Map(Object.entries(upcasters ?? {}));
    this.#checks = checks;
  }

  /** Returns the event's clause of ECOMMIT. */
  encode(event: NewEvent, added?: Metadata): Word[] {
    const { stream, tags, due } = event;
    const content = this.contentOf(event);
    const words: Word[] = ["EVENT", stream, content.type, content.bytes];
    const metadata = this.metadataOf(event, content, added);
    if (metadata.length) words.push("METADATA", metadata);
    if (tags?.length) words.push("TAGS", joinTags(tags));
    if (due === undefined) return words;
    const [unit, time] =
      typeof due === "object" && "getTime" in due ? ["DUE", +due] : ["DELAY", Math.ceil(due.afterMs)];
    if (Number.isNaN(time)) throw new TypeError(`due of ${event.type} must be a valid Date, or { afterMs }`);
    return [...words, unit, time];
  }

  contentOf(event: NewEvent): Content {
    const { type, data } = event;
    if (this.#codec && !isOfLibrary(event)) return this.#encodeBy(this.#codec, event);
    const upcasts = this.#upcasters.get(type)?.length;
    if (upcasts) {
      this.warnOnce(
        `${type} is written in schema version ${upcasts + 1}, which instances without its upcaster can't read: ` +
          "choose the version with jsonCodec",
      );
    }
    // The schema version of bytes is the caller's.
    const version = upcasts ? upcasts + 1 : ArrayBuffer.isView(data) ? undefined : 1;
    return { type, bytes: this.serialize(data), version };
  }

  /** Merges and serializes the metadata, with the schema version. The event's own entries win over added ones. */
  metadataOf(event: NewEvent, { version }: Content, added?: Metadata): string | Buffer {
    const { type, metadata } = event;
    if (ArrayBuffer.isView(metadata)) {
      if (Number(version) > 1) throw new TypeError(`${type} has a schema version, so its metadata must be an object`);
      return this.serialize(metadata);
    }
    if (metadata && !isRecord(metadata)) throw new TypeError(`the metadata of ${type} must be an object or bytes`);
    const merged = { ...added, ...metadata };
    if (version) {
      if (this.#checks) this.#refuseOwnVersion(event, merged.schema_version, version);
      if (version > 1) merged.schema_version = version;
      else if ("schema_version" in merged) delete merged.schema_version;
    }
    return Object.keys(merged).length ? this.serialize(merged) : "";
  }

  serialize(value: unknown): string | Buffer {
    if (value === undefined) return "";
    if (ArrayBuffer.isView(value)) return Buffer.copyBytesFrom(value as Uint8Array);
    const json = JSON.stringify(value) ?? "null";
    if (this.#checks) refuseLosses(value, "data");
    return json;
  }

  /** Decodes a row. `source` names its stream if the row doesn't. A failure is thrown only when `data` is used. */
  decode(row: Row, source: unknown): RecordedEvent {
    const event = eventOf(row, source);
    const stated = event.metadata.schema_version;
    if (stated !== undefined && this.#versionsRead.size < VERSIONS_READ_MAX && Number.isInteger(Number(stated))) {
      this.#versionsRead.add(stated);
    }
    try {
      this.#fill(event, Number(stated ?? 1));
    } catch (cause) {
      const error = new DecodingError(event, cause instanceof Error ? cause.message : String(cause), { cause });
      Object.defineProperty(event, "data", {
        get() {
          throw error;
        },
      });
    }
    return event;
  }

  /** Throws for a type that the codec neither knows nor ignores, so that no renamed type drops out of a fold. */
  refuseUnknown(events: readonly RecordedEvent[]): void {
    const codec = this.#codec;
    const unknown =
      codec && events.find((one) => !(codec.typeOf(one.type) || isOfLibrary(one) || codec.ignores?.(one.type)));
    if (unknown) throw new DecodingError(unknown, "its type is unknown: add it to the codec's aliases or ignores");
  }

  #fill(event: StoredEvent, schemaVersion: number): void {
    const { type, payload: bytes } = event;
    const name = this.#codec && !isOfLibrary(event) && this.#codec.typeOf(type);
    if (name) {
      event.type = name;
      event.data = this.#codec?.decode({ type, schemaVersion, bytes });
      return;
    }
    event.data = parse(bytes);
    if (!this.#codec && (schemaVersion !== 1 || this.#upcasters.size) && !isOfLibrary(event)) {
      event.data = upcast(event.data, schemaVersion, this.#upcasters.get(type) ?? []);
    }
  }

  #encodeBy(codec: Codec, { type, data }: NewEvent): Content {
    const payload = codec.encode({ type, data });
    if (this.#checks) {
      if (codec instanceof JsonCodec) refuseLosses(data, "data");
      let back: unknown;
      try {
        back = codec.decode(payload);
      } catch (cause) {
        throw new TypeError(`${type} couldn't be read again: ${cause}`, { cause });
      }
      const lost = codec.typeOf(payload.type) === type ? findLoss(data, back, type) : type;
      if (lost) throw new TypeError(`${lost} would be read back as another value: check its parse and its downcast`);
    }
    return { type: payload.type, bytes: payload.bytes, version: payload.schemaVersion };
  }

  /**
   * Throws if the metadata has a `schema_version` of the caller's own, which would be overwritten. One that may be
   * copied from a stored event can be replaced. Only a spread of a stored event has `rawMetadata`.
   */
  #refuseOwnVersion(event: NewEvent, stated: unknown, written: number): void {
    if (stated === undefined || Number(stated) === written) return;
    if ("rawMetadata" in event || this.#versionsRead.has(stated)) return;
    throw new TypeError(
      `${event.type} is stored in schema version ${written}, but its metadata.schema_version is ${stated}: ` +
        "leave that out, and give the codec an upcaster for each older version",
    );
  }
}

/** The server's own events, cancellations and snapshots don't pass through the application's codec. */
function isOfLibrary({ type, stream }: { type: string; stream: string }): boolean {
  return (
    type.startsWith("$") ||
    type === "ScheduleCancelled" ||
    (type === "Snapshot" && bareName(stream).startsWith("folded-"))
  );
}

// Turns an application's events into clauses of ECOMMIT, and rows of replies into its events.
//
// The content passes through the application's codec, if it has one. An event's schema version is in
// `metadata.schema_version`, and is 1 if that is absent. Upcasters turn the JSON of each version into that of the next.
// Unless `checks` is off, an event that wouldn't be read back equal is refused before it is sent. So is one that
// couldn't be read once its subjects are forgotten.
//
// The readings of personal values are counted while an event is encoded, and must fit the open forms in its payload.
// Such a payload leaves here as a Scan, which the keyring seals. The library's own checks run outside the count.
//
// ECOMMIT is the server's atomic append. `refuseLosses` throws for a value that JSON would lose, and `findLoss` returns
// the path at which a decoded copy differs. A fold computes a state from events, and snapshots cache that state.

import { isRecord } from "./checks.js";
import { type Codec, checkUpcasters, JsonCodec, type Payload, upcast } from "./codec.js";
import { DecodingError } from "./errors.js";
import { eventOf, type Metadata, type NewEvent, parse, type RecordedEvent, type StoredEvent } from "./events.js";
import { formsIn, marked, markOf, personalsIn, refuseNested, revive, stringify } from "./forms.js";
import type { KeyedRow } from "./keyring.js";
import { bareName, KEY_TYPE, keyStreamOf } from "./keys.js";
import { checkLeaks, type Parts } from "./leaks.js";
import { findLoss, refuseLosses } from "./losses.js";
import { openedPayload } from "./opening.js";
import type { ClientOptions } from "./options.js";
import { type Count, counting, refuseMissingIds } from "./personal.js";
import { joinTags } from "./query.js";
import { classOf, framesOf, isOwn, refusal } from "./redacting.js";
import type { Word } from "./resp.js";
import { type Scan, scan, withVersion } from "./scanning.js";

const VERSIONS_READ_MAX = 1000;
/** How many of an event's subjects the check tries to forget alone. Each costs one decoding. */
const LONE_SUBJECTS_MAX = 4;

/** An event's content for the server. Without a `version`, the metadata's own schema version stays. */
export interface Content {
  type: string;
  bytes: string | Buffer;
  version?: number;
  /** The payload's personal fields, if it has any. */
  forms?: Scan;
  /** The subjects whose values a downcast has stored plain. */
  unwrapped?: string[];
}

/** Without a codec, `data` is JSON or bytes, and any type is known. */
export class Converter {
  readonly #codec?: Codec;
  readonly #upcasters: Map<string, readonly ((json: unknown) => unknown)[] | undefined>;
  readonly #checks: boolean;
  /** How many secrets the client has, if it has that option. */
  readonly #secretCount?: number;
  /** The schema versions that events have stated. Metadata with one of them may be a copy. */
  readonly #versionsRead = new Set<unknown>();

  constructor(
    {
      codec,
      upcasters,
      checks = true,
      secrets,
    }: Pick<ClientOptions, "codec" | "upcasters" | "checks" | "secrets"> = {},
    private readonly warnOnce: (text: string) => void = () => {},
  ) {
    if (codec && upcasters) throw new TypeError("a client with a codec takes no upcasters: give them to the codec");
    this.#codec = codec;
    this.#upcasters = new Map(Object.entries(upcasters ?? {}));
    for (const [type, steps] of this.#upcasters) checkUpcasters(type, steps ?? []);
    this.#checks = checks;
    this.#secretCount = secrets?.length;
  }

  /** Returns the clauses of one ECOMMIT's events, and adds the subjects whose values they store plain to `unwrapped`. */
  encodeAll(events: readonly NewEvent[], added?: Metadata, unwrapped?: string[]): (Word | Scan)[][] {
    const parts: Parts[] | undefined = this.#secretCount ? [] : undefined;
    const clauses = events.map((event) => this.#clauseOf(event, added, unwrapped, parts));
    if (parts) for (const warning of checkLeaks(parts)) this.warnOnce(warning);
    return clauses;
  }

  encode(event: NewEvent, added?: Metadata): (Word | Scan)[] {
    return this.encodeAll([event], added).flat();
  }

  #clauseOf(event: NewEvent, added?: Metadata, unwrapped?: string[], parts?: Parts[]): (Word | Scan)[] {
    const { stream, type, tags, due } = event;
    const content = this.contentOf(event);
    const words: (Word | Scan)[] = ["EVENT", stream, content.type, content.forms ?? content.bytes];
    const metadata = this.metadataOf(event, content, added);
    if (content.unwrapped) for (const subject of content.unwrapped) unwrapped?.push(subject);
    parts?.push({ type, payload: content.bytes, forms: content.forms, metadata, names: [stream, ...(tags ?? [])] });
    if (metadata.length) words.push("METADATA", metadata);
    if (tags?.length) words.push("TAGS", joinTags(tags));
    if (due === undefined) return words;
    const [unit, time] =
      typeof due === "object" && "getTime" in due ? ["DUE", +due] : ["DELAY", Math.ceil(due.afterMs)];
    if (Number.isNaN(time)) throw new TypeError(`due of ${event.type} must be a valid Date, or { afterMs }`);
    return [...words, unit, time];
  }

  contentOf(event: NewEvent): Content {
    const codec = this.#codec && !isOfLibrary(event) ? this.#codec : undefined;
    const count: Count = { readings: [] };
    const content = this.#counted(event, count, () => (codec ? encodeBy(codec, event) : this.#encodeWithout(event)));
    content.forms = formsIn(content.bytes, count);
    if (content.forms || count.unwrapped) refuseMissingIds(count);
    if (codec && this.#checks) this.#checkReadBack(codec, event, content, count);
    content.unwrapped = count.unwrapped;
    if (count.unwrapped) this.warnOnce(`the downcast of ${event.type} stores personal values plain, as it declares`);
    if (codec instanceof JsonCodec) {
      for (const path of codec.unmatchedPaths(event.type)) {
        this.warnOnce(
          `${event.type}.${path} is declared personal, but no event has had that field so far. Unless the field is ` +
            "optional, correct the path: a plain value at another one is stored plain",
        );
      }
    }
    return content;
  }

  #encodeWithout({ type, data }: NewEvent): Content {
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
  metadataOf(event: NewEvent, content: Content, added?: Metadata): string | Buffer {
    if (!added && !event.metadata && !content.forms && (content.version ?? 1) === 1) return "";
    const count: Count = { readings: [] };
    const bytes = this.#counted(event, count, () => this.#merge(event, content, added));
    if (count.readings.length || scan(bytes)) {
      throw refusal(`the metadata of ${event.type} can't have a personal field: move it into the data`);
    }
    return withVersion(bytes, content.forms !== undefined);
  }

  #merge(event: NewEvent, { version }: Content, added?: Metadata): string | Buffer {
    const { type, metadata } = event;
    if (ArrayBuffer.isView(metadata)) {
      if (Number(version) > 1) throw refusal(`${type} has a schema version, so its metadata must be an object`);
      return this.serialize(metadata);
    }
    if (metadata && !isRecord(metadata)) throw refusal(`the metadata of ${type} must be an object or bytes`);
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
    const { json = "null" } = stringify(value);
    if (this.#checks) counting(undefined, () => refuseLosses(value, "data"));
    return json;
  }

  /** Decodes a row. `source` names its stream if the row doesn't. A failure is thrown only when `data` is used. */
  decode(row: KeyedRow, source: unknown): RecordedEvent {
    const event = eventOf(row, source);
    const stated = event.metadata.schema_version;
    if (stated !== undefined && this.#versionsRead.size < VERSIONS_READ_MAX && Number.isInteger(Number(stated))) {
      this.#versionsRead.add(stated);
    }
    const isPersonal = event.metadata.sealed_version !== undefined;
    try {
      const bytes = isPersonal ? openedPayload(event, row, this.#secretCount === 0, this.warnOnce) : event.payload;
      this.#fill(event, bytes, Number(stated ?? 1));
    } catch (cause) {
      const error =
        isPersonal || (this.#secretCount && !isOwn(cause))
          ? new DecodingError(event, reasonOf(cause))
          : new DecodingError(event, cause instanceof Error ? cause.message : String(cause), { cause });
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

  #fill(event: StoredEvent, bytes: Buffer, schemaVersion: number): void {
    const { type } = event;
    const name = this.#codec && !isOfLibrary(event) && this.#codec.typeOf(type);
    if (name) {
      event.type = name;
      event.data = decodeBy(this.#codec as Codec, { type, schemaVersion, bytes });
      return;
    }
    const json = parse(bytes);
    event.data =
      !this.#codec && (schemaVersion !== 1 || this.#upcasters.size) && !isOfLibrary(event)
        ? upcast(json, bytes, schemaVersion, this.#upcasters.get(type) ?? [])
        : revived(json, bytes);
  }

  /** Calls the application's code, whose error loses its text if that may quote a personal value. */
  #counted<T>({ type }: NewEvent, count: Count, encode: () => T): T {
    try {
      return counting(count, encode);
    } catch (error) {
      // A DecodingError is that of a sealed field, which is bad input here.
      if (!this.#isDiscreet(count) || (isOwn(error) && !(error instanceof DecodingError))) throw error;
      throw refusal(`${type} can't be encoded: ${reasonOf(error)}`);
    }
  }

  #checkReadBack(codec: Codec, event: NewEvent, { type: stored, bytes, version, forms }: Content, count: Count): void {
    const { type, data } = event;
    if (codec instanceof JsonCodec) this.#counted(event, count, () => refuseLosses(data, "data"));
    let back: unknown;
    try {
      const own = forms ? marked(Buffer.from(bytes)) : (bytes as Buffer);
      back = decodeBy(codec, { type: stored, schemaVersion: version as number, bytes: own });
    } catch (cause) {
      if (this.#isDiscreet(count)) throw refusal(`${type} couldn't be read again: ${reasonOf(cause)}`);
      throw new TypeError(`${type} couldn't be read again: ${cause}`, { cause });
    }
    const lost = codec.typeOf(stored) === type ? findLoss(data, back, type) : type;
    if (lost) throw refusal(`${lost} would be read back as another value: check its parse and its downcast`);
    if (forms) {
      const decode = (own: Buffer) => decodeBy(codec, { type: stored, schemaVersion: version as number, bytes: own });
      checkForgetting(type, forms, back, decode);
    }
  }

  #isDiscreet({ readings, unwrapped }: Count): boolean {
    return Boolean(this.#secretCount || readings.length || unwrapped);
  }

  /**
   * Throws if the metadata has a `schema_version` of the caller's own, which would be overwritten. One that may be
   * copied from a stored event can be replaced. Only a spread of a stored event has `rawMetadata`.
   */
  #refuseOwnVersion(event: NewEvent, stated: unknown, written: number): void {
    if (stated === undefined || Number(stated) === written) return;
    if ("rawMetadata" in event || this.#versionsRead.has(stated)) return;
    throw refusal(
      `${event.type} is stored in schema version ${written}, but its metadata.schema_version is ${stated}: ` +
        "leave that out, and give the codec an upcaster for each older version",
    );
  }
}

/** Throws unless an event that is read back as `back` keeps all of its personal fields when subjects are forgotten. */
function checkForgetting(type: string, forms: Scan, back: unknown, decode: (bytes: Buffer) => unknown): void {
  const subjects = new Set(forms.fields.filter(({ content }) => content !== "null").map(({ subject }) => subject));
  if (!subjects.size) return;
  const lone = subjects.size > 1 ? [...subjects].slice(0, LONE_SUBJECTS_MAX) : [];
  const wanted = personalsIn(back).length;
  for (const forgotten of [subjects, ...lone.map((subject) => new Set([subject]))]) {
    const text = forms.replacing(({ subject }) =>
      forgotten.has(subject) ? `{"$personal":"${subject}","value":null}` : undefined,
    );
    let kept: number;
    try {
      kept = personalsIn(decode(marked(Buffer.from(text)))).length;
    } catch (cause) {
      throw refusal(
        `${type} couldn't be read after forget, which makes personal values null. Let its parse, upcasters and ` +
          `codec accept a null value: ${reasonOf(cause)}`,
      );
    }
    if (kept < wanted) {
      throw refusal(
        `${type} would lose personal fields after forget, which makes their values null: let its parse, upcasters ` +
          "and codec keep each Personal, and not filter or merge them by value",
      );
    }
  }
}

function encodeBy(codec: Codec, { type, data }: NewEvent): Content {
  const { type: stored, bytes = "", schemaVersion } = codec.encode({ type, data });
  // Untyped code may return a string or a Uint8Array. Anything else would be sent as its text, without a scan.
  if (typeof bytes !== "string" && !ArrayBuffer.isView(bytes)) throw refusal(`the codec gave no bytes for ${type}`);
  return { type: stored, bytes: Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes), version: schemaVersion };
}

function decodeBy(codec: Codec, payload: Payload): unknown {
  const data = codec.decode(payload);
  const mark = markOf(payload.bytes);
  return mark && !(codec instanceof JsonCodec) ? refuseNested(revive(data, mark)) : data;
}

/** Gives the data that was decoded from these bytes its Personal objects. */
function revived(data: unknown, bytes: Buffer): unknown {
  const mark = markOf(bytes);
  return mark ? revive(data, mark) : data;
}

/** Describes an error without the application's text: by its class, and the place where it was thrown. */
function reasonOf(error: unknown): string {
  return isOwn(error) ? error.message : `${classOf(error)} ${framesOf(error).trim().split("\n", 1)}`.trim();
}

/** The server's own events, cancellations, keys and snapshots don't pass through the application's codec. */
function isOfLibrary({ type, stream }: { type: string; stream: string }): boolean {
  return (
    type.startsWith("$") ||
    stream.startsWith("$deletions") ||
    type === "ScheduleCancelled" ||
    (type === KEY_TYPE && stream.startsWith(keyStreamOf(""))) ||
    (type === "Snapshot" && bareName(stream).startsWith("folded-"))
  );
}

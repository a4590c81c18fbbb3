// Events as applications see them, and as the server takes and returns them.

import { isRecord, known } from "./checks.js";
import { bareName } from "./keys.js";
import { refuseLosses } from "./losses.js";
import { joinTags } from "./query.js";
import { asPosition, type Word } from "./resp.js";

/** An application's events are a union of such types. `data` is stored as JSON, unless it is a Uint8Array. */
export interface EventType {
  type: string;
  data?: unknown;
}

/** What any reader can meet beside its own events. */
export interface SystemEvent {
  type: "$erased" | "$scheduled" | "$entry" | "ScheduleCancelled";
  data?: unknown;
}

// biome-ignore lint/suspicious/noExplicitAny: as from JSON.parse. With `unknown`, no interface would be Metadata
export type Json = any;
export type Metadata = Record<string, Json>;

export type NewEvent<E extends EventType = EventType> = E & {
  stream: string;
  metadata?: Metadata | Uint8Array;
  tags?: readonly string[];
  /** Makes it a schedule: the server appends it then, unless its stream gets another event first. */
  due?: Date | { afterMs: number };
};

/** A stored event. `data` is its payload as JSON, so a Date has become a string. Read binary data from `payload`. */
export type RecordedEvent<E extends EventType = EventType> = (E | SystemEvent) & {
  kind: "event";
  stream: string;
  /** Counts the events of its stream from 0. */
  version: number;
  /** Its place in the global order. */
  position: bigint;
  id: string;
  timestamp: Date;
  tags: string[];
  /** Empty unless `rawMetadata` is a JSON object. */
  metadata: Metadata;
  rawMetadata: Buffer;
  payload: Buffer;
  due?: Date;
  /** The fields of an `$entry`, which a Redis client has appended without `event_name`. */
  fields?: Record<string, Buffer>;
};

/** For each type, the functions that turn the data of schema version 1 into that of 2, of 2 into 3, and so on. */
export type Upcasters<E extends EventType = EventType> = { [T in E["type"]]?: readonly ((data: Json) => unknown)[] };

export type Row = [
  version: number,
  position: Buffer,
  type: Buffer,
  payload: Buffer,
  metadata: Buffer,
  tags: Buffer | null,
  id: Buffer,
  timestamp: number,
  due: number | null,
  stream?: Buffer,
];

const FIELDS = [
  "stream_version",
  "position",
  "event_name",
  "payload",
  "metadata",
  "tags",
  "event_id",
  "timestamp",
  "due",
];
export const STREAM_FIELDS = ["FIELDS", FIELDS.length, ...FIELDS];
export const ALL_FIELDS = ["FIELDS", FIELDS.length + 1, ...FIELDS, "stream_name"];
const NEW_FIELDS = ["stream", "type", "data", "metadata", "tags", "due"];
// A failed JSON.parse is slow, so most other payloads are told by their beginning.
const JSON_START = /^\s*(?:[-[{"\d]|true|false|null)/;

export class Codec {
  readonly #upcasters: Map<string, Upcasters[string]>;
  /** The schema versions that events have stated. Metadata with one of them may be a copy. */
  readonly #versionsRead = new Set<unknown>();

  constructor(upcasters: Upcasters = {}) {
    this.#upcasters = new Map(Object.entries(upcasters));
  }

  /** Returns the event's clause of ECOMMIT. */
  encode(event: NewEvent, added?: Metadata): Word[] {
    const { stream, type, data, tags, due } = event;
    const words: Word[] = ["EVENT", stream, type, serialize(data)];
    const metadata = this.metadataOf(event, added);
    if (metadata.length) words.push("METADATA", metadata);
    if (tags?.length) words.push("TAGS", joinTags(tags));
    if (due === undefined) return words;
    const [unit, time] =
      typeof due === "object" && "getTime" in due ? ["DUE", +due] : ["DELAY", Math.ceil(due.afterMs)];
    if (Number.isNaN(time)) throw new TypeError(`due of ${type} must be a valid Date, or { afterMs }`);
    return [...words, unit, time];
  }

  /** The event's own names win over added ones. */
  metadataOf(event: NewEvent, added?: Metadata): string | Buffer {
    const { type, data, metadata } = event;
    const upcasts = this.#upcasters.get(type)?.length;
    if (ArrayBuffer.isView(metadata)) {
      if (upcasts) throw new TypeError(`${type} has a schema version, so its metadata must be an object`);
      return serialize(metadata);
    }
    if (metadata && !isRecord(metadata)) throw new TypeError(`the metadata of ${type} must be an object or bytes`);
    const merged = { ...added, ...metadata };
    // The schema version of bytes is the caller's.
    if (upcasts || !ArrayBuffer.isView(data)) {
      this.#refuseOwnVersion(event, merged.schema_version, (upcasts ?? 0) + 1);
      if (upcasts) merged.schema_version = upcasts + 1;
      else delete merged.schema_version;
    }
    return Object.keys(merged).length ? serialize(merged) : "";
  }

  /** Metadata that is copied from another event loses that event's schema version. One of the caller's would be lost. */
  #refuseOwnVersion(event: NewEvent, stated: unknown, written: number): void {
    if (stated === undefined || Number(stated) === written) return;
    if ("rawMetadata" in event || this.#versionsRead.has(stated)) return;
    throw new TypeError(
      `${event.type} is stored in schema version ${written}, but its metadata.schema_version is ${stated}: ` +
        "leave that out, and give the client an upcaster for each older version",
    );
  }

  /** The rows of a single stream don't name it. */
  decode(row: Row, source: unknown): RecordedEvent {
    const metadata = parse(row[4]);
    const isObject = metadata && typeof metadata === "object" && metadata !== row[4] && !Array.isArray(metadata);
    const event: RecordedEvent = {
      kind: "event",
      stream: row[9]?.toString() ?? String(source),
      version: row[0],
      position: asPosition(row[1]),
      type: row[2].toString(),
      data: parse(row[3]),
      metadata: isObject ? (metadata as Metadata) : {},
      tags: row[5]?.length ? row[5].toString().split(",") : [],
      id: row[6].toString(),
      timestamp: new Date(row[7]),
      payload: row[3],
      rawMetadata: row[4],
    };
    if (row[8] !== null) event.due = new Date(row[8]);
    if (event.type === "$entry") event.fields = fieldsOf(row[3]);
    if (isObject || this.#upcasters.size) this.#upcast(event);
    return event;
  }

  /** A failure is thrown when `data` is used, so that it stops no reader that ignores this type. */
  #upcast(event: RecordedEvent): void {
    const upcasters = this.#upcasters.get(event.type) ?? [];
    const stated = event.metadata.schema_version ?? 1;
    const version = Number(stated);
    if (Number.isInteger(version) && "schema_version" in event.metadata) this.#versionsRead.add(stated);
    if (version === upcasters.length + 1 || event.type.startsWith("$") || isSnapshot(event)) return;
    try {
      if (!upcasters[version - 1]) {
        throw new RangeError(`${event.type} in ${event.stream} has the schema version ${stated}: upgrade this reader`);
      }
      for (const upcast of upcasters.slice(version - 1)) event.data = upcast(event.data);
    } catch (error) {
      Object.defineProperty(event, "data", {
        get() {
          throw error;
        },
      });
    }
  }
}

/** A snapshot's schema version is that of its fold. */
function isSnapshot({ type, stream }: RecordedEvent): boolean {
  return type === "Snapshot" && bareName(stream).startsWith("folded-");
}

/** Takes one event, several, or none. */
export function asEvents(given: unknown): NewEvent[] {
  const events: NewEvent[] = Array.isArray(given) ? given : given === undefined || given === null ? [] : [given];
  for (const event of events) {
    if (typeof event?.stream !== "string" || typeof event.type !== "string") {
      throw new TypeError("expected an event with a stream and a type, or an array of them. Is an await missing?");
    }
    if (!("rawMetadata" in event)) known("an event", event, NEW_FIELDS); // a copy of a recorded one has more
  }
  return events;
}

export function serialize(value: unknown): string | Buffer {
  if (value === undefined) return "";
  if (ArrayBuffer.isView(value)) return Buffer.copyBytesFrom(value as Uint8Array);
  const json = JSON.stringify(value) ?? "null";
  refuseLosses(value, "data");
  return json;
}

function parse(bytes: Buffer): unknown {
  if (!bytes.length) return undefined;
  const text = bytes.toString();
  try {
    return JSON_START.test(text) ? JSON.parse(text) : bytes;
  } catch {
    return bytes;
  }
}

/** An entry's payload is a RESP array of its names and values. */
function fieldsOf(payload: Buffer): Record<string, Buffer> {
  const pairs: [string, Buffer][] = [];
  let at = payload.indexOf("\n") + 1;
  const next = () => {
    const start = payload.indexOf("\n", at) + 1;
    const end = start + Number(payload.toString("ascii", at + 1, start));
    at = start > at && end >= start ? end + 2 : payload.length;
    return payload.subarray(start, end);
  };
  while (at < payload.length) pairs.push([next().toString(), next()]);
  return Object.fromEntries(pairs);
}

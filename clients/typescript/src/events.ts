// Defines the types of new and stored events, and parses the row in which the server returns an event.
//
// A read asks for the columns of FIELDS, so a Row has them in that order. The stream's name is a further column, unless
// a single stream is read. Parsing leaves `data` unset, for the client's converter to fill in.

import { known } from "./checks.js";
import { withJson } from "./json.js";
import { refusal } from "./redacting.js";
import { asPosition, type Text } from "./resp.js";

/** An application's events are a union of such types. `data` is stored as JSON, unless it is a Uint8Array. */
export interface EventType {
  type: string;
  data?: unknown;
}

/**
 * The events that any reader can meet beside its own, such as the placeholder of an erased event. `$scheduled` waits
 * until it is due, and `$entry` is from a Redis client.
 */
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
  /** Schedules the event: the server appends it then, unless its stream gets another event first. */
  due?: Date | { afterMs: number };
};

/** A stored event. `data` is its payload as JSON, so a Date has become a string. Read binary data from `payload`. */
export type RecordedEvent<E extends EventType = EventType> = (E | SystemEvent) & {
  kind: "event";
  stream: string;
  /** Counts the events of its stream from 0. */
  version: number;
  /** The event's place in the global order. */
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

/**
 * For each type, the functions that turn the JSON of each schema version into that of the next. New events get the
 * newest version at once, so prefer a codec.
 */
export type Upcasters<E extends EventType = EventType> = { [T in E["type"]]?: readonly ((data: Json) => unknown)[] };

export type Row = [
  version: number,
  position: Text,
  type: Text,
  payload: Buffer,
  metadata: Buffer,
  tags: Text | null,
  id: Text,
  timestamp: number,
  due: number | null,
  stream?: Text,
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
// A failed JSON.parse is slow, so most payloads that aren't JSON are recognised by their beginning.
const JSON_START = /^\s*(?:[-[{"\d]|true|false|null)/;

/** A RecordedEvent whose `data` is yet to be filled in. */
export type StoredEvent = RecordedEvent<{ type: string; data: unknown }>;

/**
 * Makes a plain object, since applications compare events with literals, and hand them to libraries that refuse an
 * instance of a class. `source` names the stream if the row doesn't.
 */
export function eventOf(row: Row, source: unknown): StoredEvent {
  const metadata = parse(row[4]);
  const isObject = metadata && typeof metadata === "object" && metadata !== row[4] && !Array.isArray(metadata);
  const event: StoredEvent = {
    kind: "event",
    stream: row[9]?.toString() ?? String(source),
    version: row[0],
    position: asPosition(row[1]),
    type: row[2].toString(),
    data: undefined,
    metadata: isObject ? (metadata as Metadata) : {},
    tags: row[5]?.length ? row[5].toString().split(",") : [],
    id: row[6].toString(),
    timestamp: new Date(row[7]),
    payload: row[3],
    rawMetadata: row[4],
  };
  if (row[8] !== null) event.due = new Date(row[8]);
  if (event.type === "$entry") event.fields = fieldsOf(row[3]);
  return withJson(event);
}

/** Validates one event, several, or none, and returns them as an array. */
export function asEvents(given: unknown): NewEvent[] {
  const events: NewEvent[] = Array.isArray(given) ? given : given === undefined || given === null ? [] : [given];
  for (const event of events) {
    if (typeof event?.stream !== "string" || typeof event.type !== "string") {
      throw refusal("expected an event with a stream and a type, or an array of them. Is an await missing?");
    }
    if (!("rawMetadata" in event)) known("an event", event, NEW_FIELDS); // a copy of a recorded one has more
  }
  return events;
}

/** Parses JSON. Returns other bytes as they are, and undefined for none. */
export function parse(bytes: Buffer): unknown {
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

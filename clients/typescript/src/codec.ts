// Defines the codec, which converts between an application's events and stored bytes, and implements one for JSON.
//
// A stored event has a schema version, from 1. Decoding runs the upcasters, functions that each turn one version's JSON
// into the next. Encoding writes the version that the schema's `writes` names, through a downcast if that isn't the
// newest. So a new release can keep writing what the instances of the old one read.

import { known } from "./checks.js";
import type { EventType, Json } from "./events.js";
import { keepSubjects, marked, markOf, personalsIn, refuseNested, revive, stringify } from "./forms.js";
import { findPlain, findUnnamed, hasField, isPath } from "./paths.js";
import { unwrapping } from "./personal.js";
import { own, refusal } from "./redacting.js";

/** An event's content as it is stored. The first schema version is 1. */
export interface Payload {
  type: string;
  schemaVersion: number;
  bytes: Buffer;
}

/**
 * Converts an application's events. By default, the client reads each new event back, and refuses it unless it is
 * equal.
 *
 * To support personal fields, `encode` must write UTF-8 JSON, with `{ $personal: it.subject, value: it.value }` for each
 * Personal, and read no value otherwise. `decode` gets these open forms back. Any that it returns become Personal objects.
 */
export interface Codec<E extends EventType = EventType> {
  encode(event: E): Payload;
  /** Returns the application's name for a stored type, or nothing if it doesn't know that type. */
  typeOf(storedType: string): E["type"] | undefined;
  /** Returns the `data` of an event whose type it knows. */
  decode(payload: Payload): unknown;
  /** A fold, which computes a state from events, fails on an unknown type unless this returns true. */
  ignores?(storedType: string): boolean;
}

/** How the events of one type are read and written. */
export interface Schema<D = unknown> {
  /**
   * The functions that turn the JSON of schema version 1 into that of 2, of 2 into 3, and so on. They get stored
   * personal fields as Personal objects, and may return those or open forms. They can't move a value to another
   * subject, or change whether a subject is forgotten.
   */
  upcasters?: readonly ((json: Json) => unknown)[];
  /** Other stored types that are read as this one. */
  aliases?: readonly string[];
  /**
   * What new events are stored as, which all running instances must be able to read. It is required with upcasters.
   * `downcast` turns the newest version into an older one. `type` also becomes an alias. Only with `plain` may the
   * downcast read a personal value, which is then stored unencrypted, and can't be forgotten.
   */
  writes?: { version: number; downcast?: (data: D) => unknown; type?: string; plain?: boolean };
  /**
   * Checks the JSON of the newest version, and restores what JSON lacks, such as a Date. A validator's `parse` fits.
   */
  parse?: (json: Json) => D;
  /**
   * The paths of the newest version's personal fields, such as "email" or "lines.*.to", where `*` is any element or
   * member. Each must have a Personal, or be absent or null. An event with a plain value there is refused, and a
   * stored one can't be decoded unless an upcaster wraps it. A new event with a Personal at any other path is
   * refused too. The client warns once if it writes an event while a path has never led to a field.
   */
  personal?: readonly string[];
}

type DataOf<E, T> = E extends { type: infer U; data?: infer D } ? (T extends U ? D : never) : never;
export type Schemas<E extends EventType> = { [T in E["type"]]: Schema<DataOf<E, T>> };

/** Stores `data` as JSON. It needs an entry for each type: `jsonCodec<Order>({ Placed: {}, Shipped: {} })`. */
export function jsonCodec<E extends EventType = EventType>(
  schemas: NoInfer<Schemas<E>>,
  options: { ignores?: readonly string[] } = {},
): Codec<E> {
  return new JsonCodec(schemas as Record<string, Schema>, known("options", options, ["ignores"]).ignores ?? []);
}

export class JsonCodec implements Codec {
  /** The application's names and their schemas, by each stored type. */
  readonly #byType = new Map<string, { name: string; schema: Schema }>();
  readonly #ignored: Set<string>;
  /** For each of the application's names, the personal paths that have led to a field in no event so far. */
  readonly #unmatched = new Map<string, Set<string>>();

  constructor(schemas: Record<string, Schema>, ignored: readonly string[]) {
    this.#ignored = new Set(ignored);
    for (const [name, schema] of Object.entries(schemas)) {
      checkSchema(name, schema);
      if (schema.personal) this.#unmatched.set(name, new Set(schema.personal));
      for (const type of new Set([name, ...(schema.aliases ?? []), schema.writes?.type ?? name])) {
        if (this.#byType.has(type)) throw new TypeError(`${type} is already the type of ${this.typeOf(type)}`);
        this.#byType.set(type, { name, schema });
      }
    }
  }

  encode({ type, data }: EventType): Payload {
    const { name, schema } = this.#byType.get(type) ?? {};
    if (name !== type) throw refusal(`${type} is none of the codec's types: ${[...this.#byType.keys()]}`);
    const path = findPlain(data, schema?.personal);
    if (path) throw refusal(`${type}.${path} is declared personal, but is plain: pass new Personal(subject, value)`);
    const unnamed = schema?.personal && findUnnamed(data, schema.personal, type);
    if (unnamed) {
      throw refusal(`${unnamed} has a Personal that the schema doesn't name: add its path to personal, or correct one`);
    }
    this.#noteMatches(type, data);
    const { version = 1, downcast, plain, type: storedType = type } = schema?.writes ?? {};
    const older = !downcast ? data : plain === true ? unwrapping(() => downcast(data)) : downcast(data);
    const { json = "", isPersonal } = stringify(older);
    const bytes = Buffer.from(json);
    return { type: storedType, schemaVersion: version, bytes: isPersonal ? marked(bytes) : bytes };
  }

  typeOf(storedType: string): string | undefined {
    return this.#byType.get(storedType)?.name;
  }

  decode({ type, schemaVersion, bytes }: Payload): unknown {
    const { name = type, schema } = this.#byType.get(type) ?? {};
    const { upcasters = [], parse, personal } = schema ?? {};
    const json = upcast(bytes.length ? JSON.parse(bytes.toString()) : undefined, bytes, schemaVersion, upcasters);
    const path = findPlain(json, personal);
    if (path) throw refusal(`${path} is declared personal, but is plain: wrap it in an upcaster, in a new version`);
    if (personal) this.#noteMatches(name, json);
    return parse ? parse(json) : json;
  }

  ignores(storedType: string): boolean {
    return this.#ignored.has(storedType);
  }

  unmatchedPaths(name: string): Iterable<string> {
    return this.#unmatched.get(name) ?? [];
  }

  #noteMatches(name: string, data: unknown): void {
    const paths = this.#unmatched.get(name);
    if (paths) for (const path of paths) if (hasField(data, path)) paths.delete(path);
  }
}

/** Returns the newest schema version of the JSON that was parsed from these bytes, with its Personal objects. */
export function upcast(
  json: unknown,
  bytes: Buffer,
  version: number,
  upcasters: readonly ((json: Json) => unknown)[],
): unknown {
  const isNewest = version === upcasters.length + 1;
  if (!isNewest && !upcasters[version - 1]) {
    throw own(new RangeError(`it has the schema version ${version}: upgrade this reader`));
  }
  const mark = markOf(bytes);
  const stored = mark ? revive(json, mark) : json;
  if (isNewest) return stored;
  // An upcaster may change its argument, so the stored fields are collected first.
  const fields = mark ? personalsIn(stored) : [];
  const newest = upcasters.slice(version - 1).reduce((older, step) => step(older), stored);
  return keepSubjects(fields, refuseNested(revive(newest, mark)));
}

export function checkUpcasters(name: string, upcasters: unknown): void {
  if (Array.isArray(upcasters)) return;
  throw new TypeError(`the upcasters of ${name} must be an array of functions, as in [fromVersion1, fromVersion2]`);
}

/** Throws for unknown fields, and unless the schema writes its newest version, or an older one by a downcast. */
function checkSchema(name: string, schema: Schema): void {
  const { upcasters = [], aliases = [], personal = [] } = known(`the schema of ${name}`, schema, SCHEMA_FIELDS);
  checkUpcasters(name, upcasters);
  if (!Array.isArray(aliases)) throw new TypeError(`the aliases of ${name} must be an array of strings`);
  if (!Array.isArray(personal) || !personal.every(isPath)) {
    throw new TypeError(
      `personal of ${name} must be an array of paths without brackets or empty parts, as in ["email", "lines.*.to"]`,
    );
  }
  const newest = upcasters.length + 1;
  const writes = schema.writes ?? { version: upcasters.length ? 0 : 1 };
  const { version, downcast, plain } = known("writes", writes, ["version", "downcast", "type", "plain"]);
  if (plain && !downcast) throw new TypeError(`${name} has no downcast, so leave out plain`);
  if (downcast ? !upcasters[version - 1] : version !== newest) {
    throw new TypeError(`${name} needs writes: { version: ${newest} }, or an older version with a downcast`);
  }
}

const SCHEMA_FIELDS = ["upcasters", "aliases", "writes", "parse", "personal"];

// Reads and creates the keys of subjects, seals a commit's personal fields, and fetches the keys of a page's.
//
// A subject's key is version 0 of the stream `sealkey-SUBJECT`, boxed under a secret. Only one event can ever have that
// version, so all writers agree on the key, and an erasure is final. A subject is forgotten if that event is erased or
// has the payload {}. Whatever else keeps a key from being read is a failure, and never counts as forgotten.
//
// Keys are read linearizably for each commit and after each page, and are never kept for another.

import { Key, type Secrets } from "./boxes.js";
import { isRecord } from "./checks.js";
import { ConflictError, DecodingError, ForgottenError, RefusedError, UnavailableError } from "./errors.js";
import { parse, type Row } from "./events.js";
import { KEY_TYPE, keyStreamOf } from "./keys.js";
import type { State } from "./reading.js";
import { inspected, refusal } from "./redacting.js";
import { asMap, type Command, type Text, type Word, wantingText } from "./resp.js";
import { mayHaveVersion, Scan, scan } from "./scanning.js";
import type { Limits, RequestOptions, Session } from "./session.js";

const PIPELINE_KEYS_MAX = 1000;
// These refusals concern one stream, so they leave the other keys usable.
const OF_ONE_KEY = new Set(["NOPERM", "READERR"]);
const KEY_FIELDS = ["FIELDS", 2, "event_name", "payload"];
const ONLY_VERSION = Buffer.from('{"sealed_version":1}');
const MISSING = "is missing";
const LOCKED = "fits none of the client's secrets";

/** A subject's key, null if the subject is forgotten, or else why there is none. */
export type Found = Key | null | string | RefusedError;

/** A row to which `Keyring.fetchFor` has added its fields, and the keys of its page. */
export type KeyedRow = Row & { keyed?: { found: Scan; keys: ReadonlyMap<string, Found> } };

/** An outage that has kept a key from being read or created. It is no failure of a worker's handler. */
export class KeyOutage extends UnavailableError {}

export class Keyring {
  constructor(
    private readonly session: Session,
    private readonly secrets?: Secrets,
  ) {}

  /** Tells whether the client has the option `secrets`, if only an empty list. */
  get isConfigured(): boolean {
    return this.secrets !== undefined;
  }

  get hasSecret(): boolean {
    return this.secrets?.isEmpty === false;
  }

  /**
   * Turns the payloads with open forms among a commit's words into sealed ones. The `unwrapped` subjects, whose values
   * a downcast stores plain, need neither a key nor a secret, but must be known not to be forgotten.
   */
  async seal(words: readonly (Word | Scan)[], unwrapped: string[], requestId: string, limits: Limits): Promise<Word[]> {
    const fields = words.flatMap((word) => (word instanceof Scan ? word.fields : []));
    const subjects = new Set(fields.filter(({ content }) => content !== "null").map(({ subject }) => subject));
    if (subjects.size && !this.hasSecret) throw refusal("personal fields need a client with a secret in `secrets`");
    const keys = await this.#keysForWriting([...subjects], unwrapped, limits);
    let number = 0;
    const sealed = (found: Scan) =>
      found.replacing(({ subject, content }) => {
        if (content === "null") return undefined;
        return `{"$sealed":"${subject}:${(keys.get(subject) as Key).seal(content, requestId, number++)}"}`;
      });
    return words.map((word) => (word instanceof Scan ? sealed(word) : word));
  }

  /** Fetches the keys with which the converter opens these rows. Only an outage fails them all. */
  async fetchFor(rows: readonly KeyedRow[], limits: Limits): Promise<void> {
    if (!this.hasSecret) return;
    const scans = rows.map((row) => (isSealed(row) ? inspected(() => scan(row[3])) : undefined));
    const subjects = new Set<string>();
    for (const found of scans) for (const field of found?.fields ?? []) if (field.isSealed) subjects.add(field.subject);
    const keys = await this.#read([...subjects], limits);
    for (const [index, found] of scans.entries()) if (found) (rows[index] as KeyedRow).keyed = { found, keys };
  }

  /** Stores version 0 of the subject's stream, unless there is one, or has been. */
  async create(subject: string, payload: object, options: RequestOptions): Promise<void> {
    const stream = keyStreamOf(subject);
    const command = ["XADD", stream, "0-1", "event_name", KEY_TYPE, "payload", JSON.stringify(payload)] as const;
    try {
      await this.session.ask(command, { stream, traffic: { kind: "commits", streams: [stream] }, ...options });
    } catch (error) {
      if (!(error instanceof ConflictError)) throw error;
    }
  }

  /** A key that is created is read again, because another writer's may have won. */
  async #keysForWriting(subjects: string[], unwrapped: string[], limits: Limits): Promise<Map<string, Found>> {
    const keys = await this.#read([...new Set([...subjects, ...unwrapped])], limits);
    const missing = subjects.filter((subject) => keys.get(subject) === MISSING);
    for (const [subject, found] of keys) if (found !== MISSING && found !== LOCKED) requireKey(subject, found);
    for (const subject of subjects) if (keys.get(subject) === LOCKED) requireKey(subject, LOCKED);
    // An unused key does no harm, so its request puts the call in no doubt.
    const creations = missing.map((one) => this.create(one, { key: this.secrets?.makeKey(one) }, limits));
    await Promise.all(creations).catch(asKeyOutage);
    for (const [subject, found] of await this.#read(missing, limits)) keys.set(subject, requireKey(subject, found));
    return keys;
  }

  async #read(subjects: string[], limits: Limits): Promise<Map<string, Found>> {
    const keys = new Map<string, Found>();
    for (let at = 0; at < subjects.length; at += PIPELINE_KEYS_MAX) {
      await this.#readInto(keys, subjects.slice(at, at + PIPELINE_KEYS_MAX), limits).catch(asKeyOutage);
    }
    return keys;
  }

  /** A pipeline fails as a whole, so after a refusal each key is asked for by itself. */
  async #readInto(keys: Map<string, Found>, subjects: string[], limits: Limits): Promise<void> {
    const streams = subjects.map(keyStreamOf);
    const commands = streams.map((one): Command => wantingText(["ESCAN", one, 0, 0, "STATE", ...KEY_FIELDS]));
    const traffic = streams.length === 1 ? { kind: "reads" as const, streams } : undefined;
    try {
      const replies = await this.session.request(commands, { stream: streams[0], traffic, ...limits });
      for (const [index, subject] of subjects.entries()) keys.set(subject, this.#keyIn(subject, replies[index]));
    } catch (error) {
      if (!(error instanceof RefusedError && OF_ONE_KEY.has(error.code))) throw error;
      if (subjects.length === 1) keys.set(subjects[0] as string, error);
      else await Promise.all(subjects.map((subject) => this.#readInto(keys, [subject], limits)));
    }
  }

  #keyIn(subject: string, reply: unknown): Found {
    const { events, start } = asMap<State & { events: [type: Text, payload: Text][] }>(reply);
    const [type, payload = ""] = events[0] ?? [];
    if (!type) return `${start}` === "deleted" ? null : `${start}` === "trimmed" ? "is trimmed" : MISSING;
    if (`${type}` === "$erased") return null;
    const json = inspected(() => JSON.parse(`${payload}`));
    if (isRecord(json) && !Object.keys(json).length) return null;
    if (!isRecord(json) || typeof json.key !== "string") return "is malformed";
    return this.secrets?.openKey(subject, json.key) ?? LOCKED;
  }
}

/** Says what is wrong with a key that couldn't be had. */
export function faultOf(subject: string, found: string | RefusedError): string {
  return `the key in ${keyStreamOf(subject)} ${typeof found === "string" ? found : `is refused: ${found.message}`}`;
}

function requireKey(subject: string, found: Found): Key {
  if (found instanceof Key) return found;
  if (found === null) throw new ForgottenError(subject);
  if (found instanceof RefusedError) throw found;
  throw new DecodingError({ stream: keyStreamOf(subject), version: 0, type: KEY_TYPE }, faultOf(subject, found));
}

function isSealed(row: Row): boolean {
  if (ONLY_VERSION.equals(row[4])) return true;
  return mayHaveVersion(row[4]) && (parse(row[4]) as { sealed_version?: unknown } | null)?.sealed_version === 1;
}

function asKeyOutage(error: unknown): never {
  throw error instanceof UnavailableError ? new KeyOutage(error.message, { cause: error.cause }) : error;
}

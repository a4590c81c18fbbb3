// Builds the conformance suite's events with personal fields as a user would, so that the library counts the readings of
// their values. clients/SCENARIOS.md lists the encodings, each of which is a codec here.

import { Client, type ClientOptions, type Codec, jsonCodec, type NewEvent, Personal } from "../src/index.js";

// biome-ignore lint/suspicious/noExplicitAny: the suite's lines are untyped JSON
type Json = any;

const openForm = ({ subject, value }: Personal) => ({ $personal: subject, value });
const dump = (data: unknown, convert: (field: Personal) => unknown = openForm, indent = 0) =>
  JSON.stringify(data, (_, it) => (it instanceof Personal ? convert(it) : it), indent);
const bare = (data: unknown) => dump(data, ({ value }) => value);

/** For each encoding, the bytes of the data, and the JSON text that these bytes stand for. */
const FORMATS: Record<string, [write: (data: Json) => string | Buffer, read?: (bytes: Buffer) => string]> = {
  escaped: [(data) => dump(data).replaceAll('"$personal"', '"\\u0024personal"').replaceAll('"value"', '"v\\u0061lue"')],
  spaced: [(data) => dump(data, ({ subject, value }) => ({ value, $personal: subject }), 2)],
  in_string: [(data) => JSON.stringify(dump(data)), (bytes) => JSON.parse(`${bytes}`)],
  utf16: [(data) => Buffer.from(dump(data), "utf16le"), (bytes) => bytes.toString("utf16le")],
  binary: [(data) => Buffer.from(`\xff${dump(data)}`, "latin1"), (bytes) => bytes.toString("latin1", 1)],
  unwrapped: [bare],
  unchecked: [bare],
  copied: [(data) => dump({ ...data, copy: data.to.value })],
  foreign: [(data) => JSON.stringify(data)],
};

/** Returns the codec for a new event of the suite, unless the library's own JSON is wanted. */
export function codecFor({ type, encoding = "json" }: Json): Codec | undefined {
  if (encoding === "json") return undefined;
  const [write, read = String] = FORMATS[encoding] ?? [];
  if (write) {
    return {
      encode: (event) => ({ type, schemaVersion: 1, bytes: Buffer.from(write(event.data)) }),
      typeOf: (stored) => stored,
      decode: ({ bytes }) => JSON.parse(read(bytes)),
    };
  }
  const copies = encoding === "downcast_copy";
  // The older version has no subject. Each event is read back right after its downcast, which therefore notes it.
  let subject = "";
  const downcast = ({ cents, to }: Json) => {
    subject = to.subject;
    return copies ? { cents, to, copy: to.value } : { cents, to: to.value };
  };
  const upcaster = ({ cents, to }: Json) => ({ cents, to: copies ? to : new Personal(subject, to) });
  const writes = { version: 1, downcast, plain: encoding === "downcast_plain" };
  return jsonCodec({ [type]: { upcasters: [upcaster], writes } });
}

/** A client has one codec, so each encoding gets a further client. */
export function twinsOf(urls: string[], options: ClientOptions): (draft: Json) => Client {
  const made = new Map<string, Client>();
  return (draft) => {
    const name = `${draft.encoding} ${draft.type}`;
    const checks = draft.encoding !== "unchecked";
    const twin = made.get(name) ?? new Client(urls, { ...options, codec: codecFor(draft), checks });
    made.set(name, twin);
    return twin;
  };
}

/** Gives an event its Personal objects, whose constructor may throw. */
export function built({ encoding, ...event }: Json): NewEvent {
  return encoding ? { ...event, data: withPersonals(event.data), metadata: withPersonals(event.metadata) } : event;
}

/**
 * Builds an event for a client that was chosen before the encoding was known, as that of a decision. A getter calls the
 * codec when the client encodes the event.
 */
export function builtWithCodec(draft: Json): NewEvent {
  const [event, codec] = [built(draft), codecFor(draft)];
  return codec ? Object.defineProperty({ ...event }, "data", { get: () => codec.encode(event).bytes }) : event;
}

export function lineOf(field: Personal): object {
  return { $: "Personal", subject: field.subject, ...(field.isSealed ? { sealed: true } : { value: field.value }) };
}

function withPersonals(json: Json): Json {
  if (typeof json !== "object" || json === null || Buffer.isBuffer(json)) return json;
  if (Array.isArray(json)) return json.map(withPersonals);
  if (json.$ === "Personal") return new Personal(json.subject, withPersonals(json.value));
  return Object.fromEntries(Object.entries(json).map(([name, value]) => [name, withPersonals(value)]));
}

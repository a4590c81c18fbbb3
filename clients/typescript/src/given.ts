// Runs an application's decider in tests, without a server.
//
// The given events are encoded into the rows that a server would return, with versions from 0 in each stream and
// positions from 1. The decider reads them through the real view, whose loader here filters that list. Its new events
// are checked as a commit would check them, and are returned instead of stored.
//
// A decider is a function that reads through a view and returns new events. A query sees the streams of one partition
// key, which `keyOf` derives from a name. `checkQueries` throws if a query could never see the new events.

import type { Codec } from "./codec.js";
import { checkQueries } from "./committing.js";
import { Converter } from "./converting.js";
import type { Decider } from "./deciding.js";
import { asEvents, type EventType, type NewEvent, type RecordedEvent, type Row } from "./events.js";
import { marked } from "./forms.js";
import { bareName, keyOf } from "./keys.js";
import { filtersOf, joinTags, type Query, type Source } from "./query.js";
import { GuardedView } from "./view.js";

export interface Given<E extends EventType = EventType> {
  /** The events as if they had been stored in 1970. Pass one to a handler. */
  events: RecordedEvent<E>[];
  /** Calls the function as `decide` does, and returns its events. */
  when(decider: Decider<E>): Promise<NewEvent<E>[]>;
}

/** Tests a decision without a server: `deepEqual(await given(placed).when(ship), [shipped])`. */
export function given<E extends EventType = EventType>(...history: NoInfer<NewEvent<E>>[]): Given<E> {
  return givenTo(new Converter(), history);
}

/** Returns a `given` whose events pass through this codec. */
export function givenWith<E extends EventType>(codec: Codec<E>): (...history: NewEvent<E>[]) => Given<E> {
  return (...history) => givenTo(new Converter({ codec: codec as Codec }), history);
}

function givenTo<E extends EventType>(codec: Converter, history: NewEvent<E>[]): Given<E> {
  const lengths = new Map<string, number>();
  const stored = asEvents(history).map((event, index) => {
    const version = lengths.get(event.stream) ?? 0;
    lengths.set(event.stream, version + 1);
    const row = rowOf(event, codec, version, index + 1);
    return { row, event: codec.decode(row, event.stream) };
  });
  const load = async (source: Source, after = -1n) => {
    const found = stored.filter(({ event }) =>
      typeof source === "string"
        ? event.stream === source && event.version > after
        : matches(source, event) && event.position > after,
    );
    return { rows: found.map(({ row }) => row), state: {} };
  };
  return {
    events: stored.map(({ event }) => event as RecordedEvent<E>),
    async when(decider) {
      const view = new GuardedView({ load }, codec);
      const events = asEvents(await (decider as Decider)(view));
      checkQueries(events, view.guards());
      for (const event of events) codec.encode(event); // throws for what couldn't be stored
      return events as NewEvent<E>[];
    },
  };
}

/** Builds a row of version, position, type, payload, metadata, tags, id, timestamp, due time and stream. */
function rowOf(event: NewEvent, codec: Converter, version: number, position: number): Row {
  const { stream, tags = [], due } = event;
  const content = codec.contentOf(event);
  return [
    version,
    Buffer.from(`${position}`),
    Buffer.from(due ? "$scheduled" : content.type),
    content.forms ? marked(Buffer.from(content.bytes)) : Buffer.from(content.bytes),
    Buffer.from(codec.metadataOf(event, content)),
    Buffer.from(joinTags(tags)),
    Buffer.from(keyOf(`${position}`)),
    0,
    !due ? null : "afterMs" in due ? due.afterMs : +due,
    Buffer.from(stream),
  ];
}

function matches(query: Query, event: RecordedEvent): boolean {
  const anyOf = <T>(list: readonly T[] = [], test: (item: T) => boolean) => !list.length || list.some(test);
  return (
    keyOf(event.stream) === keyOf(query.key) &&
    anyOf(query.match, (pattern) => regExpOf(pattern).test(bareName(event.stream))) &&
    anyOf(
      filtersOf(query),
      ({ types, tags = [] }) =>
        anyOf(types, (type) => type === event.type) && tags.every((tag) => event.tags.includes(tag)),
    )
  );
}

/** Converts a Redis glob. A part of over two characters is a class in brackets, which stays as it is. */
function regExpOf(glob: string): RegExp {
  const source = glob.replace(/\[[^\]]+\]|\\?./gs, (part) => {
    if (part.length > 2) return part;
    return part === "*" ? ".*" : part === "?" ? "." : part.slice(-1).replace(/\W/, "\\$&");
  });
  return new RegExp(`^${source}$`, "s");
}

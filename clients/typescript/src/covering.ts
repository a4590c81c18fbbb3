// Tells whether a consumer group's filter lets through all events that a worker asks for, and widens it.
//
// A filter has patterns for the names of streams, and items. An event passes if its stream fits any pattern, and if it
// has one of the types and all of the tags of any item. What is left out doesn't restrict. A filter *covers* another if
// every event that passes the other passes it too. In doubt, the answer is that it doesn't.

import type { Query, ScanFilter } from "./query.js";

// One part of a pattern: a set in brackets, or a byte that may be escaped. The server reads them in the same way.
const PART = /\[(\^?)((?:\\.|.-.|[^\]])*)\]?|\\?(.)/gs;
const MEMBER = /\\(.)|(.)-(.)|(.)/gs;
const ANY_BYTE = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte));

type Item = { types: string[]; tags: string[] };

/** Tells whether a filter, in the words of XGROUP CONFIG's reply, covers the wanted one. */
export function covers(words: readonly string[], wanted: ScanFilter): boolean {
  const { patterns, items } = parse(words);
  const fitting = items.filter(({ tags }) => tags.every((tag) => wanted.tags?.includes(tag)));
  const passes = (type?: string) => fitting.some(({ types }) => !types.length || types.some((own) => own === type));
  const orAll = (list?: readonly string[]) => (list?.length ? list : ["*"]);
  return (
    (wanted.types?.length ? wanted.types.every(passes) : passes()) &&
    orAll(wanted.match).every((one) => orAll(patterns).some((pattern) => patternCovers(pattern, one)))
  );
}

/** Returns a filter that covers both this one and the wanted one. */
export function widened(words: readonly string[], wanted: ScanFilter): Pick<Query, "or" | "match"> {
  const { patterns, items } = parse(words);
  const { types = [], tags = [], match = [] } = wanted;
  const sorted = (list: readonly string[]) => [...new Set(list)].sort();
  const either = (...lists: (readonly string[])[]) => (lists.every(({ length }) => length) ? sorted(lists.flat()) : []);
  const alike = items.filter((item) => `${sorted(item.tags)}` === `${sorted(tags)}`);
  const merged = { types: either(types, ...alike.map((item) => item.types)), tags: sorted(tags) };
  return { or: [...items.filter((item) => !alike.includes(item)), merged], match: either(patterns, match) };
}

/** Parses `[MATCH pattern ...] [EVENT n type ...] [TAGS a,b] [OR ...]`. */
function parse(words: readonly string[]): { patterns: string[]; items: Item[] } {
  let item: Item = { types: [], tags: [] };
  const [patterns, items, rest] = [[] as string[], [item], [...words]];
  while (rest.length) {
    const word = rest.shift();
    if (word === "MATCH") patterns.push(`${rest.shift()}`);
    else if (word === "EVENT") item.types = rest.splice(0, Number(rest.shift()));
    else if (word === "TAGS") item.tags = `${rest.shift()}`.split(",");
    else {
      item = { types: [], tags: [] };
      items.push(item);
    }
  }
  return { patterns, items };
}

/** Matches `pattern` against the parts of `wanted`. `ends[n]` tells whether it can have taken n parts. */
function patternCovers(pattern: string, wanted: string): boolean {
  const parts = partsOf(wanted);
  let ends = [true, ...parts.map(() => false)];
  for (const own of partsOf(pattern)) {
    const first = ends.indexOf(true);
    if (first < 0) return false;
    ends = own
      ? [false, ...parts.map((part, at) => Boolean(ends[at] && part?.every((byte) => own.includes(byte))))]
      : ends.map((_, at) => at >= first);
  }
  return ends.at(-1) === true;
}

/** Returns for each part the bytes that it takes, as characters, or nothing for a `*`. */
function partsOf(pattern: string): (string[] | undefined)[] {
  return [...Buffer.from(pattern).toString("latin1").matchAll(PART)].map(([part, negation, members = "", literal]) => {
    if (literal) return part === "*" ? undefined : part === "?" ? ANY_BYTE : [literal];
    const ranges = [...members.matchAll(MEMBER)].map(([, ...ends]) => ends.filter(Boolean).sort());
    const isListed = (byte: string) => ranges.some(([low = "", high = low]) => low <= byte && byte <= high);
    return ANY_BYTE.filter((byte) => isListed(byte) !== Boolean(negation));
  });
}

// Defines queries, which select events by type and tag among the streams of one partition key, and turns them into the
// arguments of commands.
//
// Streams share a partition key if their names have the same part in braces, as in `seat-1{show}`. `known` throws for a
// misspelt field, which would silently widen a query.

import { known } from "./checks.js";
import type { Word } from "./resp.js";

/** Matches the events that have one of the types, if there are any, and all of the tags. */
export interface Filter {
  types?: readonly string[];
  tags?: readonly string[];
}

/** A filter for a key in the global order, such as `$all`. The server applies it. */
export interface ScanFilter extends Filter {
  /** Patterns for the names of streams, of which one must fit. */
  match?: readonly string[];
}

/** The matching events of one partition key. */
export interface Query extends Filter {
  /** Any stream with that partition key. */
  key: string;
  /** Events that match one of these count too. */
  or?: readonly Filter[];
  /** Patterns for the names of streams. */
  match?: readonly string[];
  /**
   * Allows a key that none of the appended events has, although the query then never sees them. Otherwise an append
   * that is conditional on such a query is refused as a mistake.
   */
  elsewhere?: boolean;
}

export type Source = string | Query;

/** Tells whether the key spans streams in the global order: all events, or those of a category, a type or a tag. */
export function isOrdered(key: string): boolean {
  return /^\$(all$|ce-|et-|tag-)/.test(key);
}

/** Returns the query's alternatives. The list is empty if every event matches, as when one alternative is empty. */
export function filtersOf(query: Query): readonly Filter[] {
  known("a query", query, ["key", "types", "tags", "or", "match", "elsewhere"]);
  for (const filter of query.or ?? []) known("a filter", filter, ["types", "tags"]);
  const filters = [...(query.types || query.tags ? [query] : []), ...(query.or ?? [])];
  return filters.every(({ types, tags }) => types?.length || tags?.length) ? filters : [];
}

export function queryWords(query: Query): Word[] {
  const alternatives = filtersOf(query).flatMap(({ types, tags }) => [
    "OR",
    ...(types?.length ? ["EVENT", types.length, ...listOf("types", types)] : []),
    ...(tags?.length ? ["TAGS", joinTags(tags)] : []),
  ]);
  return [...listOf("match", query.match ?? []).flatMap((pattern) => ["MATCH", pattern]), ...alternatives.slice(1)];
}

/** Returns the arguments of ESCAN for a filter. An empty list is no condition. */
export function scanFilterWords({ types = [], tags = [], match = [] }: ScanFilter): Word[] {
  for (const [name, list] of Object.entries({ types, tags, match })) {
    if ([...listOf(name, list)].some((one) => !one || typeof one !== "string")) {
      throw new TypeError(`${name} must have only strings, and no empty one`);
    }
  }
  return queryWords({ key: "", types, tags, match });
}

export function joinTags(tags: readonly string[]): string {
  for (const tag of listOf("tags", tags)) {
    if (!tag || tag.includes(",")) throw new TypeError(`a tag must not be empty or have a comma, so encode '${tag}'`);
  }
  return tags.join();
}

/** Refuses what is no array. A string from untyped code would be taken for a list of its letters. */
function listOf(name: string, list: readonly string[]): readonly string[] {
  if (!Array.isArray(list)) throw new TypeError(`${name} must be an array of strings`);
  return list;
}

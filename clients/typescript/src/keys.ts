// Derives partition keys from the names of streams, exactly as the server does. Streams with the same key are stored
// together. A name's hash tag is the text in its first braces.

import { createHash } from "node:crypto";

const NAMESPACE = Buffer.from("219bd637e27953e99e2beabe5d9120cc", "hex");
const EXPLICIT = /^\{([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})\}(?=.)/is;
const HASH_TAG = /^[^{]*\{([^}]+)\}/;
const NAME_BYTES_MAX = 255;
/** The category of the streams that hold the encryption keys of personal fields, and the type of their events. */
export const KEY_CATEGORY = "sealkey";
export const KEY_TYPE = "KeyMade";

/** Returns the UUID in `{UUID}name`, or else a version 5 UUID of the hash tag or the whole name. */
export function keyOf(stream: string): string {
  const explicit = EXPLICIT.exec(stream)?.[1];
  if (explicit) return explicit.toLowerCase();
  const hashed = HASH_TAG.exec(stream)?.[1] ?? stream;
  const hex = createHash("sha1").update(NAMESPACE).update(hashed).digest("hex");
  const variant = "89ab"[Number.parseInt(hex.charAt(16), 16) & 3];
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-5${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
}

/** Returns bits 46 to 61 of the stream's key. Its partition is this number modulo the number of partitions. */
export function partitionNumberOf(stream: string): number {
  const key = keyOf(stream);
  return (Number.parseInt(key.slice(19, 23) + key.charAt(24), 16) >> 2) & 0xffff;
}

/** Returns the name of the stream that holds a subject's encryption key. */
export function keyStreamOf(subject: string): string {
  return `${KEY_CATEGORY}-${subject}`;
}

/** Removes an explicit partition key. */
export function bareName(stream: string): string {
  return stream.replace(EXPLICIT, "");
}

/**
 * Returns the name of the stream that holds this stream's snapshots, or nothing if that name would be too long.
 * Snapshots are cached states of the stream. Both streams have the same partition key and so the same log, in which
 * waiting for the later of two erasures covers both.
 */
export function snapshotStreamOf(stream: string): string | undefined {
  const name = `folded-${bareName(stream)}`;
  return Buffer.byteLength(name) > NAME_BYTES_MAX ? undefined : `{${keyOf(stream)}}${name}`;
}

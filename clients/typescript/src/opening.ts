// Opens the sealed fields of a stored event, with the keys that were fetched for its page. The result is the payload as
// its codec wrote it, in which a forgotten subject's values are null.

import { isUtf8 } from "node:buffer";
import { Key } from "./boxes.js";
import { DecodingError } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { marked } from "./forms.js";
import { type Found, faultOf, type KeyedRow } from "./keyring.js";
import { inspected, refusal } from "./redacting.js";
import { type Field, scan } from "./scanning.js";

const NO_SECRETS = "give the client its `secrets`, or an empty list to leave them sealed";

/** Throws unless each field can be read. If `staysSealed`, as with `secrets: []`, using a field's value throws instead. */
export function openedPayload(
  event: StoredEvent,
  { keyed }: KeyedRow,
  staysSealed: boolean,
  warnOnce: (text: string) => void,
): Buffer {
  if (event.metadata.sealed_version !== 1) throw refusal("its sealed_version isn't 1: upgrade this reader");
  const found = keyed?.found ?? scan(event.payload);
  if (!found) return event.payload;
  const text = found.replacing((field) => {
    if (!field.isSealed && field.content !== "null") {
      warnOnce(
        `an event of the type ${event.type} has a personal value that is stored plain: only an erasure removes it`,
      );
    }
    if (!field.isSealed || staysSealed) return undefined;
    return `{"$personal":"${field.subject}","value":${jsonOf(field, keyed?.keys.get(field.subject))}}`;
  });
  const errorOf = () =>
    new DecodingError(event, "a personal field is sealed, because `secrets` is empty: give the client a secret");
  return marked(Buffer.from(text), staysSealed ? { errorOf } : {});
}

function jsonOf({ subject, content }: Field, key: Found | undefined): string {
  if (key === undefined) throw refusal(`it has personal fields: ${NO_SECRETS}`);
  if (key === null) return "null";
  if (!(key instanceof Key)) throw refusal(faultOf(subject, key));
  const plain = key.open(content);
  const json = plain && isUtf8(plain) ? plain.toString() : "";
  // No library boxes a null, which would read as forgotten.
  if ((inspected(() => JSON.parse(json)) ?? null) === null) {
    throw refusal(`a box of the subject ${subject} is corrupt, or was sealed with another key`);
  }
  return json;
}

// Writes commands and parses replies in RESP2, on one socket. It never reconnects: a hidden retry would hide an unknown
// outcome.
//
// Commands are buffered until `flush`, and each reply settles the oldest waiting call. The parser is incremental. It
// keeps the arrays that are still open on a stack, so only an incomplete line or string is parsed again when more bytes
// arrive. tests/libraries/test_parsers.py compares it with hiredis.

import type { Socket } from "node:net";
import type { Command } from "./resp.js";

const [ARRAY, STRING, NUMBER, STATUS, ERROR] = Buffer.from("*$:+-");
const [MINUS, ZERO, RETURN, NEWLINE] = [0x2d, 0x30, 0x0d, 0x0a];
const EMPTY = Buffer.alloc(0);
const LINE_BYTES_MAX = 1 << 20;
const DIGITS_MAX = "9223372036854775808".length;
// No string or array of a node is longer. This is also the limit of Redis.
const LENGTH_MAX = 512 << 20;
const DEPTH_MAX = 32;
const SHORT_BYTES_MAX = 20;
// A page of events nests its rows this many arrays deep. In a row, the payload and the metadata have these indexes.
const [ROW_DEPTH, PAYLOAD, METADATA] = [3, 3, 4];

export class ReplyError extends Error {
  override name = "ReplyError";
}

interface OpenArray {
  items: unknown[];
  length: number;
}

interface Waiter {
  /**
   * Bulk strings come as text, which is cheaper than a Buffer, except for an event's payload and metadata. A status
   * reply is always a Buffer.
   */
  wantsText: boolean;
  resolve(reply: unknown): void;
  reject(error: Error): void;
}

/**
 * An error of the socket closes it and fails all calls. So does a reply that is malformed, exceeds a limit, or has no
 * request. An integer that a number would round comes as a bigint.
 */
export class Wire {
  readonly #waiters: Waiter[] = [];
  /** The encoded commands that await `flush`, as strings and Buffers. `#text` follows them. */
  #unsent: (string | Uint8Array)[] = [];
  #text = "";
  /** The received bytes that begin with an incomplete value, and how many that value needs at least. */
  #chunks: Buffer[] = [];
  #chunkBytes = 0;
  #neededBytes = 0;
  /** The arrays that are incomplete, the outermost first. */
  readonly #open: OpenArray[] = [];
  /** For each length of a short string, an array in which to gather its bytes. */
  readonly #codes = Array.from({ length: SHORT_BYTES_MAX + 1 }, (_, length) => Array<number>(length).fill(0));
  #error?: Error;

  constructor(readonly socket: Socket) {
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("error", (error) => this.#fail(error));
    socket.on("close", () => this.#fail(new Error("the connection was closed")));
  }

  get hasUnsent(): boolean {
    return this.#text !== "";
  }

  /** The command is sent by the next `flush`. An error reply rejects. */
  call(command: Command, wantsText = "wantsText" in command): Promise<unknown> {
    const words: readonly unknown[] = command.some(Array.isArray) ? command.flat() : command;
    let text = `${this.#text}*${words.length}\r\n`;
    for (const word of words) {
      if (word instanceof Uint8Array || Buffer.isBuffer(word)) {
        this.#unsent.push(`${text}$${word.length}\r\n`, word);
        text = "\r\n";
      } else {
        const own = typeof word === "string" ? word : String(word ?? "");
        text += `$${Buffer.byteLength(own)}\r\n${own}\r\n`;
      }
      if (text.length > LINE_BYTES_MAX) {
        this.#unsent.push(text.slice(0, -1)); // a string's length is limited
        text = "\n";
      }
    }
    this.#text = text;
    return new Promise((resolve, reject) => {
      if (this.#error) reject(this.#error);
      else this.#waiters.push({ wantsText, resolve, reject });
    });
  }

  flush(): void {
    const { socket } = this;
    socket.cork();
    for (const part of [...this.#unsent, this.#text]) socket.write(part);
    socket.uncork();
    [this.#unsent, this.#text] = [[], ""];
  }

  #fail(error: Error): void {
    this.#error ??= error;
    this.socket.destroy();
    for (const { reject } of this.#waiters.splice(0)) reject(this.#error);
  }

  #receive(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.length;
    if (this.#chunkBytes < this.#neededBytes) return;
    const bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    try {
      const used = this.#parse(bytes);
      this.#chunks = used < bytes.length ? [bytes.subarray(used)] : [];
      this.#chunkBytes = bytes.length - used;
    } catch (error) {
      this.#fail(error as Error);
    }
  }

  /** Consumes all complete values, and returns the number of their bytes. */
  #parse(bytes: Buffer): number {
    this.#neededBytes = 0;
    let used = 0;
    while (used < bytes.length) {
      const kind = bytes[used];
      const next = kind === STATUS || kind === ERROR ? this.#parseLine(bytes, used) : this.#parseNumbered(bytes, used);
      if (next === used) break;
      used = next;
    }
    return used;
  }

  /** Consumes a status or an error. Returns where the next value begins, or `at` if this one is incomplete. */
  #parseLine(bytes: Buffer, at: number): number {
    let end = at + 1;
    while (end < bytes.length && bytes[end] !== RETURN && bytes[end] !== NEWLINE) end++;
    if (end - at - 1 > LINE_BYTES_MAX) throw notResp();
    if (end + 2 > bytes.length) return at;
    checkLineEnd(bytes, end);
    const line = bytes.subarray(at + 1, end);
    this.#add(bytes[at] === ERROR ? new ReplyError(line.toString()) : line);
    return end + 2;
  }

  /** Does the same for a value that begins with a number: an integer, a bulk string, or the start of an array. */
  #parseNumbered(bytes: Buffer, at: number): number {
    const kind = bytes[at];
    if (kind !== STRING && kind !== NUMBER && kind !== ARRAY) throw notResp();
    const isNegative = bytes[at + 1] === MINUS;
    const first = isNegative ? at + 2 : at + 1;
    let end = first;
    let size = 0;
    for (; end < bytes.length; end++) {
      const digit = (bytes[end] as number) - ZERO;
      if (digit < 0 || digit > 9) break;
      size = 10 * size + digit;
    }
    if (end - first > DIGITS_MAX) throw notResp();
    let next = end + 2;
    if (next > bytes.length) return at;
    checkLineEnd(bytes, end);
    // A number has at least one digit, and only 0 itself begins with a zero.
    if (end === first || (bytes[first] === ZERO && end > at + 2)) throw notResp();
    if (kind === NUMBER) {
      this.#add(size > Number.MAX_SAFE_INTEGER ? bigintIn(bytes, at + 1, end) : isNegative ? -size : size);
    } else if (size > (isNegative ? 1 : LENGTH_MAX)) {
      throw notResp();
    } else if (isNegative) {
      this.#add(null);
    } else if (kind === ARRAY) {
      this.#begin(size);
    } else {
      next += (size | 0) + 2; // as a small integer, which V8 indexes faster with
      if (next > bytes.length) {
        this.#neededBytes = next - at;
        return at;
      }
      checkLineEnd(bytes, next - 2);
      this.#add(this.#stringIn(bytes, end + 2, next - 2));
    }
    return next;
  }

  /** An array grows as its items arrive, so a wrong length allocates nothing. */
  #begin(length: number): void {
    if (length === 0) this.#add([]);
    else if (this.#open.push({ items: [], length }) >= DEPTH_MAX) throw notResp();
  }

  #stringIn(bytes: Buffer, start: number, end: number): string | Buffer {
    const place = this.#open.length === ROW_DEPTH ? this.#open[ROW_DEPTH - 1]?.items.length : undefined;
    if (this.#waiters[0]?.wantsText && place !== PAYLOAD && place !== METADATA) {
      return start === end ? "" : this.#textIn(bytes, start, end);
    }
    return start === end ? EMPTY : bytes.subarray(start, end);
  }

  /** A short string of ASCII, such as a position or a type, costs less to copy than a call of the native decoder. */
  #textIn(bytes: Buffer, start: number, end: number): string {
    if (end - start <= SHORT_BYTES_MAX) {
      const codes = this.#codes[end - start] as number[];
      let bits = 0;
      for (let at = 0; at < codes.length; at++) {
        const code = bytes[start + at] as number;
        codes[at] = code;
        bits |= code;
      }
      if (bits < 0x80) return String.fromCharCode.apply(null, codes);
    }
    return bytes.toString(undefined, start, end);
  }

  /** Puts a value into the innermost array, or hands it to its caller. */
  #add(value: unknown): void {
    let complete = value;
    for (const open = this.#open; open.length > 0; open.pop()) {
      const { items, length } = open[open.length - 1] as OpenArray;
      if (items.push(complete) < length) return;
      complete = items;
    }
    const waiter = this.#waiters.shift();
    if (!waiter) {
      // Only an error is quoted, as that of a full node. Any other reply may hold events.
      const reason = complete instanceof ReplyError ? `: ${complete.message}` : "";
      throw new Error(`the node has sent a reply without a request${reason}`);
    }
    if (complete instanceof ReplyError) waiter.reject(complete);
    else waiter.resolve(complete);
  }
}

function checkLineEnd(bytes: Buffer, at: number): void {
  if (bytes[at] !== RETURN || bytes[at + 1] !== NEWLINE) throw notResp();
}

/** RESP's integers have 64 bits. */
function bigintIn(bytes: Buffer, start: number, end: number): bigint {
  const number = BigInt(bytes.toString("ascii", start, end));
  if (BigInt.asIntN(64, number) !== number) throw notResp();
  return number;
}

function notResp(): Error {
  return new Error("the reply isn't RESP: check the port, and whether it needs TLS");
}

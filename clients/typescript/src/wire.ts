// Writes commands and parses replies in RESP2, on one socket. It never reconnects: a hidden retry would hide an unknown
// outcome.
//
// Commands are buffered until `flush`, and each reply settles the oldest waiting call. The parser is incremental. It
// keeps the arrays that are still open on a stack, so only an incomplete line or string is parsed again when more bytes
// arrive.

import type { Socket } from "node:net";
import type { Command } from "./resp.js";

const [ARRAY, STRING, NUMBER, STATUS, ERROR, MINUS, ZERO, RETURN] = Buffer.from("*$:+--0\r");
const EMPTY = Buffer.alloc(0);
const LINE_BYTES_MAX = 1 << 20;
// A page of events nests its rows this many arrays deep. In a row, the payload and the metadata have these indexes.
const [ROW_DEPTH, PAYLOAD, METADATA] = [3, 3, 4];

export class ReplyError extends Error {
  override name = "ReplyError";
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
 * An error of the socket closes it and fails all calls. So does a reply without a request, an overlong line, an unknown
 * type or a malformed number. The bytes that end a line or a string aren't fully checked.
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
  readonly #open: { items: unknown[]; length: number }[] = [];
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
  call(command: Command, wantsText = false): Promise<unknown> {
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
    for (let at = 0; ; ) {
      const kind = bytes[at];
      let end = at;
      while (end < bytes.length && bytes[end] !== RETURN) end++;
      if (end - at > LINE_BYTES_MAX) throw notResp();
      if (end + 2 > bytes.length) return at;
      let next = end + 2;
      if (kind === STATUS || kind === ERROR) {
        const line = bytes.subarray(at + 1, end);
        this.#add(kind === ERROR ? new ReplyError(line.toString()) : line);
      } else {
        const number = numberIn(bytes, at + 1, end);
        if (kind === NUMBER) this.#add(number);
        else if (kind !== ARRAY && kind !== STRING) throw notResp();
        else if (number < 0) this.#add(null);
        else if (kind === ARRAY && number > 0) this.#open.push({ items: [], length: number });
        else if (kind === ARRAY) this.#add([]);
        else {
          next += number + 2;
          this.#neededBytes = next > bytes.length ? next - at : 0;
          if (this.#neededBytes) return at;
          this.#add(this.#stringIn(bytes, end + 2, next - 2));
        }
      }
      at = next;
    }
  }

  #stringIn(bytes: Buffer, start: number, end: number): string | Buffer {
    const place = this.#open.length === ROW_DEPTH ? this.#open[ROW_DEPTH - 1]?.items.length : undefined;
    if (this.#waiters[0]?.wantsText && place !== PAYLOAD && place !== METADATA) {
      return start === end ? "" : bytes.toString(undefined, start, end);
    }
    return start === end ? EMPTY : bytes.subarray(start, end);
  }

  /** Puts a value into the innermost array, or hands it to its caller. */
  #add(value: unknown): void {
    let complete = value;
    for (let array = this.#open.at(-1); array; array = this.#open.at(-1)) {
      if (array.items.push(complete) < array.length) return;
      complete = array.items;
      this.#open.pop();
    }
    const waiter = this.#waiters.shift();
    if (!waiter) throw new Error(`the node has sent a reply without a request: ${complete}`);
    if (complete instanceof ReplyError) waiter.reject(complete);
    else waiter.resolve(complete);
  }
}

function numberIn(bytes: Buffer, start: number, end: number): number {
  if (bytes[start] === MINUS) return -numberIn(bytes, start + 1, end);
  let number = 0;
  for (let at = start; at < end; at++) {
    const digit = Number(bytes[at]) - Number(ZERO);
    if (!(digit >= 0 && digit <= 9)) throw notResp();
    number = 10 * number + digit;
  }
  return number;
}

function notResp(): Error {
  return new Error("the reply isn't RESP: check the port, and whether it needs TLS");
}

// Feeds the RESP parser the inputs of tests/libraries/test_parsers.py, which describes the lines that both exchange.

import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { ReplyError, Wire } from "../src/wire.js";

function show(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(show).join(",")}]`;
  if (Buffer.isBuffer(value)) return `$${value.toString("hex")}`;
  if (typeof value === "string") return `"${Buffer.from(value).toString("hex")}`;
  if (value instanceof ReplyError) return `-${Buffer.from(value.message.replaceAll("\ufffd", "")).toString("hex")}`;
  return typeof value === "bigint" ? `${value}n` : `${value}`;
}

async function parse(chunks: Buffer[], wantsText: boolean, count: number): Promise<string[]> {
  const socket = Object.assign(new EventEmitter(), { destroy() {} });
  const wire = new Wire(socket as unknown as Socket);
  const calls = Array.from({ length: count }, () => wire.call(["PING"], wantsText).catch((error) => error));
  for (const chunk of chunks) socket.emit("data", chunk);
  socket.emit("close");
  const shown = [];
  for (const reply of await Promise.all(calls)) {
    if (!(reply instanceof Error) || reply instanceof ReplyError) shown.push(show(reply));
    else if (reply.message.includes("isn't RESP")) return [...shown, "malformed"];
    else return [...shown, reply.message.includes("was closed") ? "waiting" : `${reply}`];
  }
  return shown;
}

async function main(wantsText: boolean): Promise<void> {
  const results = [];
  for (const line of readFileSync(0, "ascii").trimEnd().split("\n")) {
    const [count, ...parts] = line.split(" ");
    const chunks = parts.map((part) => Buffer.from(part, "hex"));
    results.push((await parse(chunks, wantsText, Number(count))).join(" "));
  }
  console.log(results.join("\n"));
}

void main(process.argv[2] === "text");

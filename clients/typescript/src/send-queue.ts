// Tells how far an upload has come. A write is complete once the kernel has taken it, but the kernel's queue holds
// megabytes, which a slow link needs many seconds for. Node has no call for that queue, and Linux lists it in /proc.

import { readFileSync } from "node:fs";
import type { Socket } from "node:net";

/** Returns the number of written bytes that the peer hasn't acknowledged, or 0 if the system doesn't tell. */
export function queuedBytesOf({ localPort = 0, remotePort = 0, remoteFamily }: Socket): number {
  const end = (port: number) => `\\w+:${port.toString(16).padStart(4, "0")}`;
  // A row has the local and the remote end, the state, and the queue's length, all in hexadecimal.
  const row = new RegExp(` ${end(localPort)} ${end(remotePort)} 01 (\\w+):`, "i");
  try {
    const table = readFileSync(`/proc/self/net/${remoteFamily === "IPv6" ? "tcp6" : "tcp"}`, "latin1");
    return Number.parseInt(row.exec(table)?.[1] ?? "0", 16);
  } catch {
    return 0;
  }
}

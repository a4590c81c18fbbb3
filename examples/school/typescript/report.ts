// A read model. Its file is replaced as a whole, so the rows always fit the checkpoint.

import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import type { Client } from "sierradb";
import { balance, type School } from "./school.js";

const FILE = "report.json";

export async function report(db: Client<School>): Promise<string> {
  const saved = existsSync(FILE) ? JSON.parse(readFileSync(FILE, "utf8")) : { checkpoint: "0" };
  const rows = new Map<string, { email?: string; balance: number }>(saved.rows);
  for await (const batch of db.project("$all", { after: saved.checkpoint, follow: false, name: "report" })) {
    for (const item of batch.items) {
      const [, category, student] = /^(student|wallet)-(.+)/.exec(item.stream) ?? [];
      if (!student) continue;
      const row = rows.get(student) ?? { balance: 0 };
      if (category === "student")
        row.email = item.kind === "event" && item.type === "Registered" ? item.data.email : undefined;
      else if (item.kind === "event") row.balance = balance.evolve(row.balance, item);
      rows.set(student, row);
    }
    writeFileSync(`${FILE}.new`, JSON.stringify({ checkpoint: batch.checkpoint, rows: [...rows] }), { flush: true });
    renameSync(`${FILE}.new`, FILE);
  }
  const lines = [...rows].map(([student, row]) => `${student} ${row.email ?? "-"} ${row.balance}`);
  return lines.sort().join(", ");
}

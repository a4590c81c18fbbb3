// The school example's read model: each student's email and balance, in PostgreSQL. PGlite runs that inside the
// process; with a server, use the same SQL.
//
// A projection reads all events in batches from the stored checkpoint. The checkpoint says how far it has read, and a
// batch's `after` is the one that it follows. A batch also has erasures, which say that events have lost their content.
// One in a student's stream clears the email.

import { PGlite, type Transaction } from "@electric-sql/pglite";
import type { Batch, Client } from "sierradb";
import { balance, type School } from "./school.js";

export class Report {
  private constructor(private readonly sql: PGlite) {}

  static async open(folder: string): Promise<Report> {
    const sql = await PGlite.create(folder);
    await sql.exec(`
      CREATE TABLE IF NOT EXISTS students (name text PRIMARY KEY, email text, balance integer NOT NULL DEFAULT 0);
      CREATE TABLE IF NOT EXISTS checkpoints (name text PRIMARY KEY, checkpoint text NOT NULL);
      INSERT INTO checkpoints VALUES ('report', '0') ON CONFLICT DO NOTHING`);
    return new Report(sql);
  }

  /** Applies the new events. With `follow`, it goes on until the client is shut down. */
  async update(db: Client<School>, follow: boolean): Promise<void> {
    const stored = await this.sql.query<{ checkpoint: string }>("SELECT * FROM checkpoints WHERE name = 'report'");
    for await (const batch of db.project("$all", { after: stored.rows[0].checkpoint, follow, name: "report" })) {
      await this.sql.transaction((transaction) => apply(transaction, batch));
    }
  }

  async text(): Promise<string> {
    const { rows } = await this.sql.query<Record<string, unknown>>("SELECT * FROM students ORDER BY name");
    return rows.map((row) => `${row.name} ${row.email ?? "-"} ${row.balance}`).join(", ");
  }

  close(): Promise<void> {
    return this.sql.close();
  }
}

/** The rows and the checkpoint change in one transaction, so each event counts once. */
async function apply(sql: Transaction, { items, after, checkpoint }: Batch<School>): Promise<void> {
  const move = "UPDATE checkpoints SET checkpoint = $1 WHERE name = 'report' AND checkpoint = $2";
  if (!(await sql.query(move, [checkpoint, after])).affectedRows) throw new Error("another instance is ahead");
  for (const item of items) {
    const [, category, student] = /^(student|wallet)-(.+)/.exec(item.stream) ?? [];
    if (!student) continue;
    await sql.query("INSERT INTO students (name) VALUES ($1) ON CONFLICT DO NOTHING", [student]);
    if (category === "student") {
      const email = item.kind === "event" && item.type === "Registered" ? item.data.email : null;
      await sql.query("UPDATE students SET email = $1 WHERE name = $2", [email, student]);
    } else if (item.kind === "event") {
      await sql.query("UPDATE students SET balance = balance + $1 WHERE name = $2", [balance.evolve(0, item), student]);
    }
  }
}

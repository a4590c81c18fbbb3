// The school example's read model: each student's email and balance, in PostgreSQL. PGlite runs that inside the
// process; with a server, use the same SQL, and `() => pool.connect()`.
//
// The library calls `apply` for each event, `erase` when events have lost their content, and `forget` when a student's
// key is erased. It stores its checkpoint in the same transaction, so each counts once.

import type { PGlite, Transaction } from "@electric-sql/pglite";
import type { Client, Erasure, ReadModel, RecordedEvent } from "sierradb";
import { balance, type School } from "./school.js";

export class Report {
  readonly model: ReadModel;
  readonly #pg: PGlite;

  constructor(db: Client<School>, pg: PGlite) {
    this.#pg = pg;
    this.model = db.readModel("report-2", () => pg, { match: ["student-*", "wallet-*"], setup, apply, erase, forget });
  }

  /** Waits until the running model has all that is stored now. */
  async text(): Promise<string> {
    await this.model.waitFor(undefined, { timeoutMs: 60_000 });
    const { rows } = await this.#pg.query<Record<string, unknown>>("SELECT * FROM students ORDER BY name");
    return rows.map((row) => `${row.name} ${row.email ?? "-"} ${row.balance}`).join(", ");
  }
}

async function setup(sql: Transaction): Promise<void> {
  await sql.exec(`DROP TABLE IF EXISTS students;
    CREATE TABLE students (name text PRIMARY KEY, email text, balance integer NOT NULL DEFAULT 0)`);
}

async function apply(sql: Transaction, event: RecordedEvent<School>): Promise<void> {
  const student = await addStudent(sql, event.stream);
  if (event.type === "Registered") {
    await sql.query("UPDATE students SET email = $1 WHERE name = $2", [event.data.email.value, student]);
  } else {
    await sql.query("UPDATE students SET balance = balance + $1 WHERE name = $2", [balance.evolve(0, event), student]);
  }
}

async function erase(sql: Transaction, { stream }: Erasure): Promise<void> {
  if (stream.startsWith("student-")) await forget(sql, await addStudent(sql, stream));
}

async function forget(sql: Transaction, student: string): Promise<void> {
  await sql.query("UPDATE students SET email = NULL WHERE name = $1", [student]);
}

/** Returns the name of the student to whom a stream belongs, who then has a row. */
async function addStudent(sql: Transaction, stream: string): Promise<string> {
  const student = stream.slice(stream.indexOf("-") + 1);
  await sql.query("INSERT INTO students (name) VALUES ($1) ON CONFLICT DO NOTHING", [student]);
  return student;
}

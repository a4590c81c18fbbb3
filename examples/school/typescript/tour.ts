// Runs the tutorial's steps against an empty store, and prints their results: a payment that is submitted twice but
// made once, a transfer, enrolments, and a request to be forgotten. A course has two places, so Eve is refused until
// Bob's expires: his fee is overdue after a second, and the caller's worker then frees his place.
//
// `decide` stores the events that a rule returns, and only once for a command's id. Ann keeps 90 after her coffee, and
// Bob can't pass on 31 of his 30. Forgetting Bob removes his email from the report, and leaves his balance.
// `waitUntilGone` waits until no disk has his key.

import { type Client, Personal } from "sierradb";
import type { Report } from "./report.js";
import { balance, enrol, pay, payFee, Refused, type School, transfer } from "./school.js";

export async function tour(db: Client<School>, report: Report): Promise<void> {
  await payments(db);
  await enrolments(db);
  await forgetting(db, report);
}

function tellRefusal(error: unknown): void {
  if (!(error instanceof Refused)) throw error;
  console.log(error.message);
}

async function payments(db: Client<School>): Promise<void> {
  await db.append(
    { stream: "wallet-ann", type: "Deposited", data: { amount: 100 } },
    { expected: { "wallet-ann": "empty" } },
  );
  const command = { scope: "wallet-ann", id: "coffee 1" };
  for (let attempt = 1; attempt <= 2; attempt++) {
    const { isRepeat } = await db.decide((view) => pay(view, "ann", 10), { command });
    let sum = 0;
    for await (const event of db.read("wallet-ann")) sum = balance.evolve(sum, event);
    console.log(isRepeat, sum);
  }
  await db.decide((view) => transfer(view, "ann", "bob", 30));
  await db.decide((view) => transfer(view, "bob", "eve", 31)).catch(tellRefusal);
}

async function enrolments(db: Client<School>): Promise<void> {
  const [ann, bob, eve] = ["ann", "bob", "eve"].map((student) => ({ student, course: "maths" }));
  await db.decide((view) => enrol(view, ann));
  await db.decide((view) => enrol(view, bob, 1000));
  await db.decide((view) => enrol(view, eve)).catch(tellRefusal);
  await db.decide((view) => payFee(view, ann));

  for await (const { stream, type } of db.follow("place-bob-maths{school}")) {
    if (type !== "Expired") continue;
    console.log(stream);
    break;
  }
  await db.decide((view) => enrol(view, eve));
}

async function forgetting(db: Client<School>, report: Report): Promise<void> {
  // The subject "bob" stays visible, as the names of streams do. So a real school would use random ids for both.
  await db.append({
    stream: "student-bob",
    type: "Registered",
    data: { email: new Personal("bob", "bob@example.org") },
  });
  console.log(await report.text());
  await db.append({ stream: "student-bob", type: "ForgetRequested", data: { student: "bob" } });
  for await (const { type } of db.follow("student-bob")) if (type === "Forgotten") break;
  console.log(await db.waitUntilGone(await db.forget("bob"))); // a repeat, which gets a receipt
  console.log(await report.text());
}

// The steps of the tutorial. With the argument "report", it only prints the read model.

import { Client } from "sierradb";
import { report } from "./report.js";
import { balance, enrol, freePlace, pay, payFee, Refused, type School, transfer } from "./school.js";

const db = new Client<School>(process.env.SIERRADB_URL);

function tellRefusal(error: unknown): void {
  if (!(error instanceof Refused)) throw error;
  console.log(error.message);
}

async function payments(): Promise<void> {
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

async function enrolments(): Promise<void> {
  const [ann, bob, eve] = ["ann", "bob", "eve"].map((student) => ({ student, course: "maths" }));
  await db.decide((view) => enrol(view, ann));
  await db.decide((view) => enrol(view, bob, 1000));
  await db.decide((view) => enrol(view, eve)).catch(tellRefusal);
  await db.decide((view) => payFee(view, ann));

  const stop = new AbortController();
  const worker = db.work({ key: "$et-FeeOverdue", name: "places" }, freePlace, { signal: stop.signal });
  for await (const { items } of db.project("$et-Expired", { erasures: false, signal: stop.signal })) {
    for (const expired of items) {
      console.log(expired.stream);
      stop.abort();
    }
  }
  await worker;
  await db.decide((view) => enrol(view, eve));
}

await db.ping();
if (process.argv[2] !== "report") {
  await payments();
  await enrolments();
  await db.append({ stream: "student-bob", type: "Registered", data: { email: "bob@example.org" } });
  console.log(await report(db));
  console.log(await db.waitUntilGone(await db.erase("student-bob")));
}
console.log(await report(db));
db.close();

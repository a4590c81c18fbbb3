// Runs the worker of tests/libraries/test_bank.py, which credits what Java's commands have debited. The arguments are
// the nodes' URLs.
//
// The consumer group gets all events of the type Debited. Each credit is stored atomically with the acknowledgement, so
// it is made once, even if the worker is killed. With the short lease and the many deliveries, a killed worker's events
// soon return, and aren't given up.

import { Client } from "../src/index.js";

type Bank =
  | { type: "Debited"; data: { transfer: string; target: string; amount: number } }
  | { type: "Credited"; data: { transfer: string; amount: number } };

new Client<Bank>(process.argv.slice(2)).work(
  { key: "$et-Debited", name: "credits", leaseMs: 1000, backoffMs: 50, maxDeliveries: 1000 },
  (_, event) => {
    if (event.type !== "Debited") return;
    const { transfer, target, amount } = event.data;
    return { stream: target, type: "Credited", data: { transfer, amount } };
  },
  { concurrency: 8, correlate: true },
);

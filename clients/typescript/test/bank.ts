// The worker of tests/libraries/test_bank.py: it credits what Java's commands have debited.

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

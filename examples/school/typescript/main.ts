// Starts the school example, a service with wallets and course enrolments on SierraDB. Its worker frees a place when
// the fee is overdue, and its projection keeps a read model in SQL.
//
// Without an argument, it runs the worker and the tutorial's tour. With "serve", it runs the worker and the projection
// until SIGTERM. With "report", it only prints the read model.

import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { BatchSpanProcessor, NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { Client } from "sierradb";
import { tracingHooks } from "sierradb/opentelemetry";
import { Report } from "./report.js";
import { codec, freePlace } from "./school.js";
import { tour } from "./tour.js";

const exporters = process.env.OTEL_EXPORTER_OTLP_ENDPOINT ? [new OTLPTraceExporter()] : [];
const tracing = new NodeTracerProvider({ spanProcessors: exporters.map((one) => new BatchSpanProcessor(one)) });
tracing.register();

const db = new Client(process.env.SIERRADB_URL, { codec, hooks: tracingHooks() });
await db.ping();
const report = await Report.open("report");
// This consumer group gets the events of the type FeeOverdue, from all streams.
const work = () => db.work({ key: "$et-FeeOverdue", name: "places" }, freePlace, { concurrency: 4 });

try {
  if (process.argv[2] === "serve") {
    const signalled = new Promise((resolve) => process.once("SIGTERM", resolve).once("SIGINT", resolve));
    console.log("serving");
    await Promise.race([signalled, work(), report.update(db, true)]); // a loop that fails ends the process, too
  } else if (process.argv[2] !== "report") {
    await Promise.race([tour(db, report), work()]);
  } else {
    await report.update(db, false);
  }
} finally {
  await db.shutdown({ timeoutMs: 10_000 }); // first, because the handlers need the database and the tracer
}
console.log(await report.text());
await Promise.all([report.close(), tracing.shutdown()]);

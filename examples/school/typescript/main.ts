// Starts the school example, a service with wallets and course enrolments on SierraDB. Its workers free a place when
// the fee is overdue, and forget a student on request. Its read model keeps a report in SQL.
//
// Without an argument, it runs these beside the tutorial's tour. With "serve", it runs them until SIGTERM. With
// "report", it only brings the report up to date, and prints it.

import { PGlite } from "@electric-sql/pglite";
import { context } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { BatchSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { Client } from "sierradb";
import { tracingHooks } from "sierradb/opentelemetry";
import { Report } from "./report.js";
import { codec, forgetStudent, freePlace } from "./school.js";
import { tour } from "./tour.js";

const secret = Buffer.from(process.env.SCHOOL_SECRET ?? "", "base64");
if (secret.length !== 32) {
  console.error("SCHOOL_SECRET must be 32 bytes in base64: export SCHOOL_SECRET=$(head -c 32 /dev/urandom | base64)");
  process.exit(1);
}

const exporters = process.env.OTEL_EXPORTER_OTLP_ENDPOINT ? [new OTLPTraceExporter()] : [];
const tracing = new TracerProvider({
  spanProcessors: exporters.map((exporter) => new BatchSpanProcessor({ exporter })),
});
context.setGlobalContextManager(new AsyncLocalStorageContextManager());

const db = new Client(process.env.SIERRADB_URL, { codec, secrets: [secret], hooks: tracingHooks(tracing) });
await db.ping();
const pg = await PGlite.create("report");
const report = new Report(db, pg);
// Each consumer group gets the events of one type, from all streams.
const work = () =>
  Promise.all([
    db.work({ key: "$et-FeeOverdue", name: "places" }, freePlace, { concurrency: 4 }),
    db.work({ key: "$et-ForgetRequested", name: "privacy" }, forgetStudent(db)),
  ]);

try {
  if (process.argv[2] === "serve") {
    const signalled = new Promise((resolve) => process.once("SIGTERM", resolve).once("SIGINT", resolve));
    console.log("serving");
    await Promise.race([signalled, work(), report.model.start()]); // a loop that fails ends the process, too
  } else if (process.argv[2] !== "report") {
    await Promise.race([tour(db, report), work(), report.model.start()]);
  } else {
    console.log(await Promise.race([report.text(), report.model.start()]));
  }
} finally {
  await db.shutdown({ timeoutMs: 10_000 }); // first, because the handlers need the database and the tracer
}
await Promise.all([pg.close(), tracing.shutdown()]);

// This is the entry of the tracing hooks for ES modules. It re-exports the CommonJS build, so both share one copy.
export * from "./opentelemetry.js";

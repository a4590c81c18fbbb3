// This is the entry of the test helpers for ES modules. It re-exports the CommonJS build, so both share one copy.
export * from "./testing.js";

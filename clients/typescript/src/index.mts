// This is the package's entry for ES modules. It re-exports the CommonJS build, so `import` and `require` share one
// copy of each class, and `instanceof` holds in a program that uses both.
export * from "./index.js";

// `import` and `require` share one copy of each class, so `instanceof` holds in a program that uses both.
export * from "./index.js";

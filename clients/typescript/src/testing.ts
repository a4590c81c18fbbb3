// For an application's tests, with any test runner.

export { type Given, given } from "./given.js";
export { type NodeOptions, type TemporaryNode, temporaryNode } from "./temporary-node.js";

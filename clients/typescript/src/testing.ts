// Exports the helpers for an application's tests, which work with any test runner.

export { type ContainerOptions, containerNode } from "./container-node.js";
export { type Given, given, givenWith } from "./given.js";
export { type NodeOptions, type TemporaryNode, temporaryNode } from "./temporary-node.js";

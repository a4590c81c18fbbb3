// Starts a node in a Docker container, for an application's tests.
//
// The node has one shard, allows erasure, and has a random password unless the settings give one. `variablesOf` turns
// configuration keys into the server's environment variables.

import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { awaitStart, type NodeOptions, type TemporaryNode, variablesOf } from "./temporary-node.js";

export interface ContainerOptions extends Omit<NodeOptions, "program"> {
  /** The server's image. The default is `sierradb`. */
  image?: string;
}

/** The part of the package `testcontainers` that is used here. Only applications that call this install it. */
interface Container {
  withEnvironment(variables: Record<string, string>): Container;
  withExposedPorts(port: number): Container;
  start(): Promise<{ getHost(): string; getMappedPort(port: number): number; stop(): Promise<unknown> }>;
}

/**
 * Starts an empty node from an image of the server, and waits until it replies. It needs the package `testcontainers`,
 * and Docker.
 */
export async function containerNode({
  image = "sierradb",
  settings,
  signal,
}: ContainerOptions = {}): Promise<TemporaryNode> {
  const require = createRequire(import.meta.url);
  const { GenericContainer } = require("testcontainers") as { GenericContainer: new (image: string) => Container };
  const password = `${settings?.["network.password"] ?? randomUUID()}`;
  const variables = variablesOf({ "http.address": "0.0.0.0:9290", ...settings, "network.password": password });
  const container = await new GenericContainer(image).withEnvironment(variables).withExposedPorts(9090).start();
  const url = `redis://:${encodeURIComponent(password)}@${container.getHost()}:${container.getMappedPort(9090)}`;
  const stop = async () => void (await container.stop());
  return awaitStart({ url, stop, [Symbol.asyncDispose]: stop }, () => undefined, signal);
}

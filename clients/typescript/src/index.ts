/// <reference types="node" preserve="true" />

export { Client } from "./client.js";
export { type Codec, jsonCodec, type Payload, type Schema, type Schemas } from "./codec.js";
export type { Appended, AppendOptions } from "./committing.js";
export type { DecideOptions, Decider, Outcome } from "./deciding.js";
export type { Erased, EraseOptions, WaitOptions } from "./erasing.js";
export * from "./errors.js";
export type { EventType, Metadata, NewEvent, RecordedEvent, SystemEvent, Upcasters } from "./events.js";
export type { Fold, Snapshots } from "./folding.js";
export type { Group } from "./groups.js";
export type { Delivery, Handler } from "./handling.js";
export type { CallInfo, CallOptions, ClientOptions, Hooks, Logger, RequestInfo } from "./options.js";
export { Personal } from "./personal.js";
export type { Batch, FollowOptions, ProjectOptions } from "./projecting.js";
export type { Filter, Query, ScanFilter, Source } from "./query.js";
export { type ModelOptions, type ModelStatus, ModelTimeoutError, type ReadModel } from "./read-model.js";
export type { ReadOptions } from "./reading.js";
export type { Command } from "./resp.js";
export type { Erasure } from "./selection.js";
export type { SqlConnection, SqlOf } from "./sql-drivers.js";
export type { Decided, View } from "./view.js";
export type { WorkOptions } from "./working.js";

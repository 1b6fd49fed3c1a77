/// <reference lib="esnext.disposable" preserve="true" />

/** The exports that `@kimberlite/client` and `@kimberlite/wasm` have in common. */

import './shared-classes.js';

export * from './generated-admin-exports.js';
export { Batch } from './batch.js';
export { Client, type ConnectOptions } from './client.js';
export { fromCloudEvents, toCloudEvent } from './cloud-events.js';
export type * from './consume-options.js';
export type { WorkerMethods } from './worker-methods.js';
export { type AppendKey, type ErrorFacts, type ErrorKind, KimberliteError } from './error-base.js';
export * from './generated.js';
export { ErrorReason } from './generated-reasons.js';
export { type Logger, setLogger } from './logging.js';
export { type EventJson, type FollowedEvent, StreamEvent } from './events.js';
export * from './ids.js';
export { Page } from './page.js';
export type { QueryResult } from './rows.js';
export { Cursor } from './cursor.js';
export { NamedReader, type NextOptions, Subscription } from './subscriptions.js';
export type * from './types.js';

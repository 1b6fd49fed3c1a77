/// <reference lib="esnext.disposable" preserve="true" />

/** The exports that `@kimberlite/client` and `@kimberlite/wasm` have in common. */

export { Client, type ConnectOptions } from './client.js';
export { fromCloudEvents, toCloudEvent } from './cloud-events.js';
export { type AppendKey, type ErrorFacts, type ErrorKind, KimberliteError } from './error-base.js';
export * from './generated.js';
export { type Logger, setLogger } from './logging.js';
export {
  type EventJson,
  type FollowedEvent,
  type Offset,
  Page,
  type Position,
  StreamEvent,
} from './page.js';
export type { QueryResult } from './rows.js';
export { Cursor } from './sources.js';
export { NamedReader, type NextOptions, Subscription } from './subscriptions.js';
export * from './types.js';

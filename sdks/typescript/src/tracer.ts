/** The client's hook for tracing, which the entry point `opentelemetry` implements. @internal */

import type { Packed } from './append.js';
import type { AppendKey } from './error-base.js';

/** The key of the client's {@link Traceable}, the same in every bundle. @internal */
export const TRACEABLE = Symbol.for('kimberlite.traceable');

/** Returns the events that a traced write sends. @internal */
export type Inject = (events: Packed, key: AppendKey | undefined) => Packed;

/** `target` is a query's SQL or another call's stream, and may be invalid. @internal */
export type Tracer = <T>(
  name: string,
  target: unknown,
  run: (inject?: Inject) => Promise<T>,
) => Promise<T>;

/** What a client shares with its views. @internal */
export interface Traceable {
  readonly addresses: readonly string[];
  readonly maskSql: ((sql: string) => string) | undefined;
  tracer: Tracer | undefined;
}

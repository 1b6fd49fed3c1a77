/** The client's hook for tracing, which the entry point `opentelemetry` implements. @internal */

import type { Packed } from './append.js';
import type { StreamId } from './ids.js';
import type { WriteOptions } from './types.js';

/** The key of the client's {@link Traceable}, the same in every bundle. @internal */
export const TRACEABLE = Symbol.for('kimberlite.traceable');

/** The span of a write. @internal */
export interface WriteSpan {
  /** Returns the options with the span's context. */
  options<Given extends WriteOptions<StreamId | string>>(given: Given): Given;
  /** Records the size of the batch. */
  sending(events: Packed): void;
}

/** `target` is a query's SQL or another call's stream, and may be invalid. @internal */
export type Tracer = <T>(
  name: string,
  target: unknown,
  run: (span?: WriteSpan) => Promise<T>,
) => Promise<T>;

/** What a client shares with its views. @internal */
export interface Traceable {
  readonly addresses: readonly string[];
  readonly maskSql: ((sql: string) => string) | undefined;
  tracer: Tracer | undefined;
}

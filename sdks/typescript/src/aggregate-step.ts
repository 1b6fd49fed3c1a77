/** The hook for aggregates, which are in another bundle. @internal */

import type { DataClass } from './generated.js';
import type { StreamId } from './ids.js';
import type { U64 } from './native.js';
import type { Page } from './page.js';
import type { CallOptions, NewEvent } from './types.js';

/** The key of the static method that takes a command's step, the same in every bundle. @internal */
export const AGGREGATE_STEP = Symbol.for('kimberlite.aggregateStep');

/** The same for the method that starts or commits a command on several aggregates. @internal */
export const AGGREGATE_TRANSACT = Symbol.for('kimberlite.aggregateTransact');

/** The arguments of a step, which reads a page or, with events, appends them. @internal */
export interface Step {
  readonly stream: StreamId | string;
  readonly subject: string | undefined;
  readonly progress: readonly U64[];
  readonly events: readonly NewEvent[];
  readonly options: Pick<CallOptions, 'timeoutMs' | 'signal'> & {
    readonly createStream: DataClass | undefined;
    readonly requestId: string | undefined;
    readonly summaryType: string | undefined;
    /** The version that the state must have. */
    readonly expectedOffset: U64 | undefined;
    /** The position to load at. */
    readonly readPosition: U64 | undefined;
  };
}

/** The result of a step. @internal */
export interface Stepped {
  readonly page: Page | undefined;
  readonly progress: U64[];
}

/** The position of a transaction's events or of the next load, and each part's progress. @internal */
export interface Transacted {
  readonly position: number;
  readonly progress: U64[][];
}

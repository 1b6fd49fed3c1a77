/** The hook for aggregates, which are in another bundle. @internal */

import type { DataClass } from './generated.js';
import type { StreamId } from './ids.js';
import type { U64 } from './native.js';
import type { Page } from './page.js';
import type { CallOptions, NewEvent } from './types.js';

/** The key of the static method that takes a command's step, the same in every bundle. @internal */
export const AGGREGATE_STEP = Symbol.for('kimberlite.aggregateStep');

/** The arguments of a step, which reads a page or, with events, appends them. @internal */
export interface Step {
  readonly stream: StreamId | string;
  readonly subject: string | undefined;
  readonly progress: readonly U64[];
  readonly events: readonly NewEvent[];
  readonly options: Pick<CallOptions, 'timeoutMs' | 'signal'> & {
    readonly createStream: DataClass | undefined;
    readonly requestId: string | undefined;
  };
}

/** The result of a step. @internal */
export interface Stepped {
  readonly page: Page | undefined;
  readonly progress: U64[];
}

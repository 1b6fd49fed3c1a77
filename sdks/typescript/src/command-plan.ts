/** What aggregates, which are in another bundle, and a client tell each other. @internal */

import type { DataClass } from './generated.js';
import type { Offset, Position, StreamId } from './ids.js';
import type { Page } from './page.js';
import type { CallOptions, Data, NewEvent } from './types.js';

/** The key of the client's method that starts a command, the same in every bundle. @internal */
export const START_COMMAND = Symbol.for('kimberlite.startCommand');

/** The numbers that a snapshot stores. @internal */
export interface Progress {
  resumeOffset: Offset;
  position: Position;
  eventCount: number;
  lastOffset: Offset;
  lastTimestampNs: string;
  version?: number | undefined;
  whole?: boolean | undefined;
}

/** One aggregate of a command. @internal */
export interface PartPlan {
  readonly stream: StreamId | string;
  readonly subject: string | undefined;
  readonly summaryTypes: readonly string[];
  readonly createStream: DataClass | undefined;
  readonly maxAttempts: number | undefined;
  readonly skipRemoved: boolean | undefined;
  readonly expectedVersion: number | undefined;
  readonly isAppendOnly: boolean | undefined;
  readonly snapshot: Progress | undefined;
}

/** A command or a load. @internal */
export interface CommandPlan extends CallOptions {
  readonly parts: readonly PartPlan[];
  readonly isLoad: boolean;
  readonly asOf?: Position | bigint | Date | undefined;
  readonly requestId?: string | undefined;
  readonly fingerprint?: Data | undefined;
}

/** What a step is told about a part. @internal */
export interface PartInput {
  readonly events: readonly NewEvent[];
  /** Whether a decision has changed the state for good, so that only a load can undo it. */
  readonly isModified: boolean;
}

/** What a step says about a part. @internal */
export interface PartOutput {
  /** Whether the state starts again. */
  readonly isReset: boolean;
  /** How many of the page's events are this part's. */
  readonly pageEvents: number;
}

/** The steps of one command. @internal */
export interface CommandSteps {
  /** The `COMMAND_*` flags after the last step. */
  readonly flags: number;
  readonly commitPosition: Position;
  /** Returns the events as the client's hook wants them, or undefined without a hook. */
  hooked(events: NewEvent[], stream: StreamId | string): NewEvent[] | undefined;
  /** Takes a step. Its page has the events of all parts, part after part. */
  step(parts: readonly PartInput[]): Promise<Page>;
  output(part: number): PartOutput;
  progress(part: number): Progress & { version: number; whole: boolean };
}

/** The definitions, options and results of aggregates. */

import type { EventCodec, TypedEvent } from './event-codec.js';
import type { Data, DataClass, NewEvent, Offset, Position, StreamId } from './index.js';

/** The state of a stream or subject, from which a later call can continue. */
export interface Snapshot<S> {
  /** The result of applying the events. */
  state: S;
  /** The stream of the events. */
  stream: StreamId | string;
  /** Their subject, or `undefined` for the whole stream. */
  subject?: string | undefined;
  /** The offset at which the next read continues. */
  resumeOffset: Offset;
  /** The position up to which the state reflects removals. */
  position: Position;
  /** The number of events, including ignored ones. */
  eventCount: number;
  /** The offset of the last of them, or 0. */
  lastOffset: Offset;
  /** Its commit time, which identifies it after a restore; a string, so that JSON can store it. */
  lastTimestampNs: string;
  /** Identifies the state; 0 without events. A snapshot that lacks it is loaded again. */
  version?: number | undefined;
  /** Whether the state is known to reflect the whole history, without skipped events. */
  whole?: boolean | undefined;
}

/** A snapshot, and the outcome of the call that returned it. */
export interface Executed<S> extends Snapshot<S> {
  /**
   * The position of the command's events, for `waitForReader`, even if they are those of an earlier
   * command with the same request id. Without any events, it is the position of the read.
   */
  readonly commitPosition: Position;
  /** Whether an earlier command had the request id, so that nothing was appended. */
  readonly repeated: boolean;
  /** Identifies the state for `expectedVersion`; 0 without events. */
  readonly version: number;
}

/** The definition of an `Aggregate`. */
export interface AggregateOptions<S, E extends TypedEvent> {
  /** Encodes and decodes the events. */
  codec: EventCodec<E>;
  /** Creates the state before the first event. */
  initial: () => S;
  /**
   * Returns the state after an event. It may modify its argument. If it throws for a new event, the
   * command appends nothing.
   */
  evolve: (state: S, event: E) => S;
  /**
   * Copies the state of a snapshot, like `structuredClone`, so that a call never modifies it. It is
   * required to start from a snapshot whose state is an object.
   */
  copy?: ((state: S) => S) | undefined;
  /** How often a command may decide before it fails with `OFFSET_MISMATCH`; 100 by default. */
  maxAttempts?: number | undefined;
  /** Whether to skip erased and expired events instead of failing with `REMOVED`. */
  skipRemoved?: boolean | undefined;
  /** Lets a missing stream name load as the initial state; the first append creates the stream. */
  createStream?: DataClass | undefined;
  /**
   * Loads from the newest event of this type, or of an old type that is upcast to it. Such an event
   * must contain the whole state.
   */
  summaryType?: E['type'] | undefined;
}

/** What to load, and how long to wait. */
export interface LoadOptions<S> {
  /** The deadline of each call to the database, in milliseconds. */
  timeoutMs?: number | undefined;
  /** Cancels the current call and prevents further ones. */
  signal?: AbortSignal | undefined;
  /** Uses only this subject's events, and gives it to the new ones. */
  subject?: string | undefined;
  /** An earlier result to continue from, unless a removal or a restore may have affected it. */
  snapshot?: Snapshot<S> | undefined;
  /** Omits the events after this position or time. */
  asOf?: Position | bigint | Date | undefined;
}

/** The options of `Aggregate.part`. */
export interface PartOptions<S> extends Pick<LoadOptions<S>, 'subject' | 'snapshot'> {
  /** Fails with `OFFSET_MISMATCH` unless the state still has this `version`. */
  expectedVersion?: number | undefined;
}

/** The options of `Aggregate.execute`. */
export interface CommandOptions<S> extends Omit<LoadOptions<S>, 'asOf'>, PartOptions<S> {
  /**
   * Makes the command safe to repeat: if the stream or subject has events of a command with this
   * id, nothing is appended.
   */
  requestId?: string | undefined;
  /**
   * Identifies the request's content, such as an HTTP body. A repeat of the `requestId` with
   * another fingerprint fails with `EVENT_ID_CONFLICT`.
   */
  fingerprint?: Data | undefined;
  /** The metadata of each new event. */
  metadata?: NewEvent['metadata'];
  /** The same as JSON text, which can have integers beyond 2^53. */
  metadataJson?: string | undefined;
}

/** One of the aggregates of `executeAll`, from `part` or `appendOnly`. */
export interface AggregatePart<S, E extends TypedEvent> {
  /** The definition of its aggregate. */
  readonly definition: AggregateOptions<S, E>;
  /** The stream of its events. */
  readonly stream: StreamId | string;
  /** Their subject, or `undefined` for the whole stream. */
  readonly subject: string | undefined;
  /** An earlier result to continue from. */
  readonly snapshot: Snapshot<S> | undefined;
  /** The version that its state must have. */
  readonly expectedVersion?: number | undefined;
  /** Whether it gets events without being loaded. */
  readonly isAppendOnly?: boolean | undefined;
}

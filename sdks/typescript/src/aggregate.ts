/** Loads a state, decides and appends, with optimistic concurrency control. */

import {
  AGGREGATE_COMMITTED,
  AGGREGATE_DECIDE,
  AGGREGATE_MAX_ATTEMPTS,
  AGGREGATE_REPEATED,
  AGGREGATE_RESET,
  AGGREGATE_SKIP_REMOVED,
} from './generated-abi.js';
import { AGGREGATE_STEP } from './aggregate-step.js';
import { type EventCodec, type TypedEvent, rejectOptions } from './event-codec.js';
import {
  Client,
  type DataClass,
  InvalidArgumentError,
  type NewEvent,
  type Offset,
  type Position,
  type StreamId,
} from './index.js';
import type { U64 } from './native.js';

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
}

/**
 * A snapshot, and the outcome of the call that returned it. The additional properties are not
 * enumerable, so the snapshot is compared, copied and stored without them.
 */
export interface Executed<S> extends Snapshot<S> {
  /**
   * The position of the command's events, for `waitForReader`, even if they are those of an earlier
   * command with the same request id. Without any events, it is the position of the read.
   */
  readonly commitPosition: Position;
  /** Whether an earlier command had the request id, so that nothing was appended. */
  readonly repeated: boolean;
}

/** The definition of an {@link Aggregate}. */
export interface AggregateOptions<S, E extends TypedEvent> {
  /** Encodes and decodes the events. */
  codec: EventCodec<E>;
  /** Creates the state before the first event. */
  initial: () => S;
  /** Returns the state after an event. It may modify its argument, and should not throw. */
  evolve: (state: S, event: E) => S;
  /** Copies a state, like `structuredClone`. It is required to start from a snapshot. */
  copy?: ((state: S) => S) | undefined;
  /** How often a command may decide before it fails with `OFFSET_MISMATCH`; 100 by default. */
  maxAttempts?: number | undefined;
  /** Whether to skip erased and expired events instead of failing with `REMOVED`. */
  skipRemoved?: boolean | undefined;
  /** Lets a missing stream name load as the initial state; the first append creates the stream. */
  createStream?: DataClass | undefined;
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
}

/** The options of {@link Aggregate.execute}. */
export interface CommandOptions<S> extends LoadOptions<S> {
  /**
   * Makes the command safe to repeat: if the stream or subject has events of a command with this
   * id, nothing is decided or appended.
   */
  requestId?: string | undefined;
  /** The metadata of each new event. */
  metadata?: NewEvent['metadata'];
  /** The same as JSON text, which can have integers beyond 2^53. */
  metadataJson?: string | undefined;
}

/** Returns the five numbers of `KmbAggregate` that a snapshot stores. */
function numbersOf(saved: Snapshot<unknown> | undefined): U64[] {
  if (!saved) {
    return [0, 0, 0, 0, 0];
  }
  const numbers = [saved.resumeOffset, saved.position, saved.eventCount, saved.lastOffset];
  if (!numbers.every(Number.isInteger)) {
    throw new TypeError('snapshot needs integers for its position, offsets and eventCount');
  }
  return [...numbers, BigInt(saved.lastTimestampNs)];
}

/**
 * Derives a state `S` from events `E`, and runs commands on it. It holds no state itself, so one
 * aggregate serves all streams and concurrent commands. A wrapper of a client sees its calls as
 * `readPage`, `read`, `query` and `appendResult`.
 */
export class Aggregate<S, E extends TypedEvent> {
  readonly #options: AggregateOptions<S, E> & { maxAttempts: number };

  /** Validates the definition. */
  constructor(options: AggregateOptions<S, E>) {
    const {
      codec,
      initial,
      evolve,
      copy,
      maxAttempts = AGGREGATE_MAX_ATTEMPTS,
      skipRemoved,
      createStream,
      ...rest
    } = options;
    rejectOptions(rest);
    if (typeof initial !== 'function' || typeof evolve !== 'function') {
      throw new TypeError('initial and evolve must be functions');
    }
    if (!Number.isInteger(maxAttempts) || maxAttempts < 1) {
      throw new InvalidArgumentError('maxAttempts must be a positive integer');
    }
    this.#options = { codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream };
  }

  /** Returns the current state of a stream, or of one subject in it. */
  load(
    client: Client,
    stream: StreamId | string,
    options: LoadOptions<S> = {},
  ): Promise<Executed<S>> {
    return this.execute(client, stream, () => [], options);
  }

  /**
   * Loads the state, appends the events that `decide` returns, and returns the new state.
   *
   * After a conflict, `decide` runs again, so it must not modify the state or have other side
   * effects. No other error is retried; if it has an `appendKey`, the events may have committed.
   * With a `requestId`, the command can then be repeated safely.
   */
  async execute(
    client: Client,
    stream: StreamId | string,
    decide: (state: S) => readonly E[] | PromiseLike<readonly E[]>,
    options: CommandOptions<S> = {},
  ): Promise<Executed<S>> {
    const { codec, initial, evolve, copy, maxAttempts, skipRemoved, createStream } = this.#options;
    const { subject, snapshot, requestId, metadata, metadataJson, timeoutMs, signal, ...rest } =
      options;
    rejectOptions(rest);
    if (snapshot && (snapshot.stream !== stream || snapshot.subject !== subject)) {
      throw new InvalidArgumentError('snapshot belongs to another stream or subject');
    }
    if (snapshot && copy === undefined) {
      throw new InvalidArgumentError('a snapshot needs the option copy, such as structuredClone');
    }
    const call = { createStream, requestId, timeoutMs, signal };
    const attempts = Math.min(maxAttempts, Number.MAX_SAFE_INTEGER);
    const settings = skipRemoved ? AGGREGATE_SKIP_REMOVED : 0;
    let progress = [settings, attempts, 0, ...numbersOf(snapshot), 0];
    // Without a snapshot, the first step resets the state.
    let state = (snapshot && copy?.(snapshot.state)) as S;
    let events: NewEvent[] = [];
    let values: E[] = [];
    for (;;) {
      const step = await Client[AGGREGATE_STEP](client, {
        stream,
        subject,
        progress,
        events,
        options: call,
      });
      const flags = Number(step.progress[0]);
      progress = step.progress;
      events = [];
      state = flags & AGGREGATE_RESET ? initial() : state;
      if (step.page !== undefined) {
        const decode = codec.pageDecoder(step.page, stream);
        for (let index = 0; index < step.page.length; index += 1) {
          const value = decode(index);
          state = value === undefined ? state : evolve(state, value);
        }
      }
      if (flags & AGGREGATE_COMMITTED) {
        state = values.reduce((before, value) => evolve(before, value), state);
        break;
      }
      if (flags & AGGREGATE_DECIDE) {
        const decision = flags & AGGREGATE_REPEATED ? [] : await decide(state);
        ({ events, values } = this.#encode(decision, metadata, metadataJson));
        if (events.length === 0) {
          break;
        }
      }
    }
    const result: Snapshot<S> = {
      state,
      stream,
      subject,
      resumeOffset: Number(progress[3]),
      position: Number(progress[4]),
      eventCount: Number(progress[5]),
      lastOffset: Number(progress[6]),
      lastTimestampNs: String(progress[7]),
    };
    return Object.defineProperties(result, {
      commitPosition: { value: Number(progress[8]) },
      repeated: { value: (Number(progress[0]) & AGGREGATE_REPEATED) !== 0 },
    }) as Executed<S>;
  }

  #encode(
    decision: readonly E[],
    metadata: NewEvent['metadata'],
    metadataJson: string | undefined,
  ): { events: NewEvent[]; values: E[] } {
    if (!(Symbol.iterator in Object(decision))) {
      throw new TypeError('decide must return an array of events, or [] for none');
    }
    const events: NewEvent[] = [];
    const values: E[] = [];
    for (const value of decision) {
      const { data, decoded } = this.#options.codec.roundTrip(value);
      events.push({ data, type: value.type, metadata, metadataJson });
      values.push(decoded);
    }
    return { events, values };
  }
}

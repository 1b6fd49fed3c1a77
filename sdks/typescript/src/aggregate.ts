/** Loads a state, decides and appends, with optimistic concurrency control. */

import { Attribute } from './generated-abi.js';
import { type EventCodec, type TypedEvent, isErased, rejectOptions } from './event-codec.js';
import { MAX_ATTEMPTS, REMOVALS_QUERY, SEQUENCE_FIELD, backoffMs } from './generated-aggregate.js';
import {
  type CallOptions,
  type Client,
  type DataClass,
  InvalidArgumentError,
  type NewEvent,
  type Offset,
  OffsetMismatchError,
  OffsetOutOfRangeError,
  type Page,
  type Position,
  RemovedError,
  type StreamId,
  StreamNotFoundError,
} from './index.js';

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

/** Whether the last numbered event was decided on more events than precede it now. */
function hasGap(page: Page, earlier: number): boolean {
  const metadata = page.texts(Attribute.Metadata);
  for (let index = page.length - 1; metadata && index >= 0; index -= 1) {
    const json = metadata.at(index);
    const sequence = json && (JSON.parse(json) as Record<string, unknown>)[SEQUENCE_FIELD];
    if (Number.isInteger(sequence)) {
      return (sequence as number) > earlier + index;
    }
  }
  return false;
}

async function pause(conflicts: number): Promise<void> {
  const pauseMs = backoffMs(conflicts);
  if (pauseMs > 0) {
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

const offsetAt = (page: Page, index: number): Offset =>
  Number(page.offsets?.[index] ?? page.firstOffset + index);

const erased = (event: string, stream: StreamId | string): RemovedError =>
  new RemovedError(
    `${event} of stream ${stream} was erased. Set skipRemoved to use the remaining events.`,
  );

/**
 * Derives a state `S` from events `E`, and runs commands on it. It holds no state itself, so one
 * aggregate serves all streams and concurrent commands.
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
      maxAttempts = MAX_ATTEMPTS,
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
  ): Promise<Snapshot<S>> {
    return this.execute(client, stream, () => [], options);
  }

  /**
   * Loads the state, appends the events that `decide` returns, and returns the new state.
   *
   * After a conflict, `decide` runs again, so it must not modify the state or have other side
   * effects. No other error is retried; if it has an `appendKey`, the events may have committed.
   */
  async execute(
    client: Client,
    stream: StreamId | string,
    decide: (state: S) => readonly E[] | PromiseLike<readonly E[]>,
    options: LoadOptions<S> = {},
  ): Promise<Snapshot<S>> {
    const { initial, evolve, maxAttempts, skipRemoved: skipExpired } = this.#options;
    const { subject, snapshot, timeoutMs, signal, ...rest } = options;
    rejectOptions(rest);
    if (subject === '') {
      throw new InvalidArgumentError('subject is empty; omit it to load the whole stream');
    }
    if (snapshot && (snapshot.stream !== stream || snapshot.subject !== subject)) {
      throw new InvalidArgumentError('snapshot belongs to another stream or subject');
    }
    const subjects = subject === undefined ? undefined : [subject];
    const createStream = typeof stream === 'string' ? this.#options.createStream : undefined;
    const empty = (): Snapshot<S> => ({
      state: initial(),
      stream,
      subject,
      resumeOffset: 0,
      position: 0,
      eventCount: 0,
      lastOffset: 0,
      lastTimestampNs: '0',
    });
    let current = snapshot && (await this.#resume(client, snapshot, { timeoutMs, signal }));
    current ??= empty();
    for (let attempt = 1; ; attempt += 1) {
      let page: Page;
      do {
        const read = { fromOffset: current.resumeOffset, subjects, skipExpired, timeoutMs, signal };
        try {
          page = await client.readPage(stream, read);
        } catch (error) {
          const mayBeMissing = createStream !== undefined && current.resumeOffset === 0;
          if (mayBeMissing && error instanceof StreamNotFoundError) {
            break;
          }
          throw error;
        }
        this.#apply(current, page);
      } while (page.resumeOffset < page.streamEndOffset);
      const { events, values } = this.#encode(current, await decide(current.state));
      if (events.length === 0) {
        return current;
      }
      const sinceOffset = current.resumeOffset;
      const common = { readPosition: current.position, createStream, timeoutMs, signal };
      const unchanged =
        subject === undefined
          ? { expectedOffset: sinceOffset, ...common }
          : { conditions: [{ subject, sinceOffset }], ...common };
      try {
        const appended = await client.appendResult(stream, events, unchanged);
        current.resumeOffset = appended.firstOffset + events.length;
        current.lastOffset = current.resumeOffset - 1;
        current.lastTimestampNs = String(appended.timestampNs);
      } catch (error) {
        const isRemoved = error instanceof RemovedError;
        if ((isRemoved || error instanceof OffsetMismatchError) && attempt < maxAttempts) {
          if (isRemoved) {
            current = empty();
          }
          await pause(attempt);
          continue;
        }
        throw error;
      }
      for (const value of values) {
        current.state = evolve(current.state, value);
      }
      current.eventCount += events.length;
      return current;
    }
  }

  /** Returns a copy of a snapshot, unless a removal or a restore may have affected it. */
  async #resume(
    client: Client,
    saved: Snapshot<S>,
    options: CallOptions,
  ): Promise<Snapshot<S> | undefined> {
    const { copy, skipRemoved: skipExpired } = this.#options;
    if (copy === undefined) {
      throw new InvalidArgumentError('a snapshot needs the option copy, such as structuredClone');
    }
    const { position, resumeOffset, eventCount, lastOffset, stream, subject } = saved;
    if (![position, resumeOffset, eventCount, lastOffset].every(Number.isInteger)) {
      throw new TypeError('snapshot needs integers for its position, offsets and eventCount');
    }
    const timestampNs = BigInt(saved.lastTimestampNs);
    const key = typeof stream === 'string' ? [0, stream] : [stream, ''];
    const params = [position, timestampNs, resumeOffset, ...key];
    const removals = await client.query(REMOVALS_QUERY, params, options);
    if (removals.length > 0) {
      return undefined;
    }
    const subjects = subject === undefined ? undefined : [subject];
    const read = { ...options, fromOffset: lastOffset, maxEvents: 1, subjects, skipExpired };
    const [last] = await client.read(stream, read).catch((error: unknown) => {
      if (error instanceof OffsetOutOfRangeError || error instanceof StreamNotFoundError) {
        return [];
      }
      throw error;
    });
    if (last?.offset !== lastOffset || last.timestampNs !== timestampNs) {
      return undefined;
    }
    // Only the history up to the last event is known to be unchanged.
    const state = copy(saved.state);
    return { ...saved, state, position: removals.position, resumeOffset: lastOffset + 1 };
  }

  #apply(current: Snapshot<S>, page: Page): void {
    const { codec, evolve, skipRemoved } = this.#options;
    if (current.subject !== undefined && !skipRemoved && hasGap(page, current.eventCount)) {
      throw erased(`an event of the subject before offset ${page.resumeOffset}`, current.stream);
    }
    const decode = codec.pageDecoder(page, current.stream);
    for (let index = 0; index < page.length; index += 1) {
      const value = decode(index);
      if (value !== undefined) {
        current.state = evolve(current.state, value);
      } else if (!skipRemoved && isErased(page.events[index]?.type)) {
        throw erased(`the event at offset ${offsetAt(page, index)}`, current.stream);
      }
    }
    // A later page's position would hide an erasure of events that are already applied.
    if (current.resumeOffset === 0) {
      current.position = page.position;
    }
    current.resumeOffset = page.resumeOffset;
    current.eventCount += page.length;
    if (page.length > 0) {
      current.lastOffset = offsetAt(page, page.length - 1);
      current.lastTimestampNs = String(page.timestampsNs[page.length - 1]);
    }
  }

  #encode(
    { subject, eventCount }: Snapshot<S>,
    decision: readonly E[],
  ): { events: NewEvent[]; values: E[] } {
    if (!(Symbol.iterator in Object(decision))) {
      throw new TypeError('decide must return an array of events, or [] for none');
    }
    const events: NewEvent[] = [];
    const values: E[] = [];
    for (const value of decision) {
      const { data, decoded } = this.#options.codec.roundTrip(value);
      const metadataJson = subject && `{"${SEQUENCE_FIELD}":${eventCount + events.length}}`;
      events.push({ data, type: value.type, subject, metadataJson });
      values.push(decoded);
    }
    return { events, values };
  }
}

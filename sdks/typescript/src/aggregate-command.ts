/** One aggregate's state during a command. The library decides which step comes next. @internal */

import {
  AGGREGATE_COMMITTED,
  AGGREGATE_DECIDE,
  AGGREGATE_MAX_ATTEMPTS,
  AGGREGATE_MODIFIED,
  AGGREGATE_REPEATED,
  AGGREGATE_RESET,
  AGGREGATE_SKIP_REMOVED,
} from './generated-abi.js';
import { AGGREGATE_STEP, type Step } from './aggregate-step.js';
import type { AggregatePart, CommandOptions, Executed, Snapshot } from './aggregate-types.js';
import type { TypedEvent } from './event-codec.js';
import { Client, InvalidArgumentError, type NewEvent, type Position } from './index.js';
import type { U64 } from './native.js';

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

function checkCount(value: number | undefined, name: string, least: number): void {
  if (value !== undefined && !(Number.isSafeInteger(value) && value >= least)) {
    throw new InvalidArgumentError(`${name} must be an integer of at least ${least}`);
  }
}

/** @internal */
export class Command<S, E extends TypedEvent> {
  /** Without a snapshot, the first step sets it. */
  state: S;
  #progress: readonly U64[];
  #events: NewEvent[] = [];
  #asOf: Position | undefined;
  /** The state without the events that are being appended, if it can be copied. */
  #before: [S] | undefined;

  constructor(
    private readonly part: AggregatePart<S, E>,
    private readonly client: Client,
    private readonly options: Omit<CommandOptions<S>, 'subject' | 'snapshot' | 'asOf'>,
  ) {
    const { definition, stream, subject, snapshot } = part;
    const { copy, maxAttempts = AGGREGATE_MAX_ATTEMPTS, skipRemoved } = definition;
    if (snapshot && (snapshot.stream !== stream || snapshot.subject !== subject)) {
      throw new InvalidArgumentError('snapshot belongs to another stream or subject');
    }
    if (snapshot && copy === undefined) {
      throw new InvalidArgumentError('a snapshot needs the option copy, such as structuredClone');
    }
    checkCount(options.expectedVersion, 'expectedVersion', 0);
    const attempts = Math.min(maxAttempts, Number.MAX_SAFE_INTEGER);
    const settings = skipRemoved ? AGGREGATE_SKIP_REMOVED : 0;
    this.#progress = [settings, attempts, 0, ...numbersOf(snapshot), 0];
    this.state = (snapshot && copy?.(snapshot.state)) as S;
  }

  #has(flag: number): boolean {
    return (Number(this.#progress[0]) & flag) !== 0;
  }

  get isRepeated(): boolean {
    return this.#has(AGGREGATE_REPEATED);
  }

  get step(): Step {
    const { definition, stream, subject } = this.part;
    const { createStream, summaryType } = definition;
    const { requestId, expectedVersion: expectedOffset, timeoutMs, signal } = this.options;
    const settings = { createStream, summaryType, expectedOffset, readPosition: this.#asOf };
    const options = { ...settings, requestId, timeoutMs, signal };
    return { stream, subject, progress: this.#progress, events: this.#events, options };
  }

  /** Reads until the state is ready for a decision. */
  async load(asOf: Position | undefined): Promise<void> {
    const { codec, initial, evolve } = this.part.definition;
    checkCount(asOf, 'asOf', 1);
    this.#asOf = asOf;
    do {
      const { page, progress } = await Client[AGGREGATE_STEP](this.client, this.step);
      this.#progress = progress;
      let state = this.#has(AGGREGATE_RESET) ? initial() : this.state;
      if (page !== undefined) {
        const decode = codec.pageDecoder(page, this.part.stream);
        for (let index = 0; index < page.length; index += 1) {
          const value = decode(index);
          state = value === undefined ? state : evolve(state, value);
        }
      }
      this.state = state;
    } while (!this.#has(AGGREGATE_DECIDE));
  }

  /** Applies a decision and prepares its append. Returns whether it has events. */
  decide(decision: readonly E[] | undefined): boolean {
    if (decision === undefined || !(Symbol.iterator in Object(decision))) {
      throw new TypeError('decide must return an array of events, or [] for none');
    }
    const { codec, evolve } = this.part.definition;
    // A primitive value cannot be modified, so it is its own copy.
    const isPrimitive = Object(this.state) !== this.state;
    const copy = isPrimitive ? (state: S): S => state : this.part.definition.copy;
    const { metadata, metadataJson } = this.options;
    const values: E[] = [];
    for (const value of decision) {
      const { data, decoded } = codec.roundTrip(value);
      this.#events.push({ data, type: value.type, metadata, metadataJson });
      values.push(decoded);
    }
    if (values.length === 0) {
      return false;
    }
    this.#before = copy && [copy(this.state)];
    const flags = Number(this.#progress[0]) | (copy ? 0 : AGGREGATE_MODIFIED);
    this.#progress = [flags, ...this.#progress.slice(1)];
    this.state = values.reduce((before, value) => evolve(before, value), this.state);
    return true;
  }

  /** Takes the result of a write, and returns whether it has committed. */
  settle(progress: readonly U64[]): boolean {
    this.#progress = progress;
    const isCommitted = this.#has(AGGREGATE_COMMITTED);
    if (this.#before && !isCommitted) {
      [this.state] = this.#before;
    }
    this.#events = [];
    this.#before = undefined;
    return isCommitted;
  }

  /** `outcome` is the part that knows the position of the command. */
  result(outcome: Command<S, E> = this): Executed<S> {
    const progress = this.#progress;
    const eventCount = Number(progress[5]);
    const lastOffset = Number(progress[6]);
    const lastTimestampNs = String(progress[7]);
    const micros = Number(BigInt(lastTimestampNs) / 1000n);
    return {
      state: this.state,
      stream: this.part.stream,
      subject: this.part.subject,
      resumeOffset: Number(progress[3]),
      position: Number(progress[4]),
      eventCount,
      lastOffset,
      lastTimestampNs,
      commitPosition: Number(outcome.#progress[8]),
      repeated: outcome.isRepeated,
      version: eventCount === 0 ? 0 : lastOffset + 1 + micros,
    };
  }
}

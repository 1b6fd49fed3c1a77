/** Loads a state, decides and appends, with optimistic concurrency control. */

import { AGGREGATE_MAX_ATTEMPTS } from './generated-abi.js';
import { type AnyPart, runCommand } from './aggregate-command.js';
import type {
  AggregateOptions,
  AggregatePart,
  CommandOptions,
  Executed,
  LoadOptions,
  PartOptions,
} from './aggregate-types.js';
import { type TypedEvent, rejectOptions } from './event-codec.js';
import { type Client, InvalidArgumentError, type StreamId } from './index.js';

/**
 * Derives a state `S` from events `E`, and runs commands on it. It holds no state itself, so one
 * aggregate serves all streams and concurrent commands. Its events pass through the client's
 * `beforeWrite`. It does not call `read`, `readPage`, `append`, `appendResult` or `transact`, so it
 * throws a `TypeError` for a client that overrides them.
 */
export class Aggregate<S, E extends TypedEvent> {
  readonly #options: AggregateOptions<S, E>;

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
      summaryType,
      ...rest
    } = options;
    rejectOptions(rest);
    if (typeof initial !== 'function' || typeof evolve !== 'function') {
      throw new TypeError('initial and evolve must be functions');
    }
    if (!Number.isInteger(maxAttempts) || maxAttempts < 1) {
      throw new InvalidArgumentError('maxAttempts must be a positive integer');
    }
    // A load would start at a summary that the codec skips, and so lose the earlier events.
    if (summaryType !== undefined && !codec.isRegistered(summaryType)) {
      throw new InvalidArgumentError(`summaryType "${summaryType}" is not registered`);
    }
    const settings = { maxAttempts, skipRemoved, createStream, summaryType };
    this.#options = { codec, initial, evolve, copy, ...settings };
  }

  /** Selects a stream, or one subject in it, for {@link executeAll}. */
  part(stream: StreamId | string, options: PartOptions<S> = {}): AggregatePart<S, E> {
    const { subject, snapshot, expectedVersion, ...rest } = options;
    rejectOptions(rest);
    const definition = this.#options;
    return { definition, stream, subject, snapshot, expectedVersion };
  }

  /**
   * Selects a part of {@link executeAll} that is not loaded, such as a fee account. It never
   * conflicts, and its state is `undefined`, in `decide` and in the result. It gets its events even
   * if it was closed or erased. They must not include a summary.
   */
  appendOnly(
    stream: StreamId | string,
    options: Pick<PartOptions<S>, 'subject'> = {},
  ): AggregatePart<undefined, E> {
    const { subject, ...rest } = options;
    rejectOptions(rest);
    // The functions of the definition are never called with this part's state.
    const part = this.part(stream, { subject }) as unknown as AggregatePart<undefined, E>;
    return { ...part, isAppendOnly: true };
  }

  /** Returns the current state of a stream, or of one subject in it. */
  async load(
    client: Client,
    stream: StreamId | string,
    options: LoadOptions<S> = {},
  ): Promise<Executed<S>> {
    const { subject, snapshot, asOf, timeoutMs, signal, ...rest } = options;
    rejectOptions(rest);
    const part = this.part(stream, { subject, snapshot }) as unknown as AnyPart;
    const plan = { isLoad: true, asOf, timeoutMs, signal };
    return (await runCommand(client, [part], () => [[]], plan))[0] as Executed<S>;
  }

  /**
   * Loads the state, appends the events that `decide` returns, and returns the new state.
   *
   * With a `snapshot`, it decides first, and loads only if the append conflicts or there is nothing
   * to append. `decide` may run again on a newer state, so it must not modify the state or have
   * other side effects. If an error has an `appendKey`, the events may have committed. With a
   * `requestId`, the command can then be repeated safely.
   */
  async execute(
    client: Client,
    stream: StreamId | string,
    decide: (state: S) => readonly E[] | PromiseLike<readonly E[]>,
    options: CommandOptions<S> = {},
  ): Promise<Executed<S>> {
    const { subject, snapshot, expectedVersion, ...common } = options;
    const part = this.part(stream, { subject, snapshot, expectedVersion }) as unknown as AnyPart;
    const decideAll = async ([state]: unknown[]): Promise<unknown> => [await decide(state as S)];
    return (await runCommand(client, [part], decideAll, planOf(common)))[0] as Executed<S>;
  }
}

/** The options of {@link executeAll}. */
export type ExecuteAllOptions = Omit<CommandOptions<never>, keyof PartOptions<never>>;

function planOf(options: ExecuteAllOptions): ExecuteAllOptions & { isLoad: false } {
  const { requestId, fingerprint, metadata, metadataJson, timeoutMs, signal, ...rest } = options;
  rejectOptions(rest);
  return { isLoad: false, requestId, fingerprint, metadata, metadataJson, timeoutMs, signal };
}

/** A list of events for each of the parts `P`. */
export type Decisions<P> = {
  readonly [K in keyof P]: P[K] extends AggregatePart<infer _, infer E> ? readonly E[] : never;
};

/** The state of each of the parts `P`. */
export type States<P> = {
  -readonly [K in keyof P]: P[K] extends AggregatePart<infer S, infer _> ? S : never;
};

/**
 * Runs one command on several aggregates, and returns the new state of each.
 *
 * It loads the parts at one position, and passes their states to `decide`. That returns an array of
 * events for each part, which commit in one transaction unless a loaded part has changed. Conflicts
 * and the options are as in {@link Aggregate.execute}. A `requestId` that a command on other parts
 * has used fails with `EVENT_ID_CONFLICT`.
 */
export async function executeAll<const P extends readonly Record<'definition', object>[]>(
  client: Client,
  parts: P,
  decide: (states: States<P>) => Decisions<P> | PromiseLike<Decisions<P>>,
  options: ExecuteAllOptions = {},
): Promise<{ -readonly [K in keyof P]: Executed<States<P>[K]> }> {
  const selected = parts as readonly object[] as readonly AnyPart[];
  const decideAll = decide as (states: unknown[]) => unknown;
  return (await runCommand(client, selected, decideAll, planOf(options))) as never;
}

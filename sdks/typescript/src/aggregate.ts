/** Loads a state, decides and appends, with optimistic concurrency control. */

import { AGGREGATE_MAX_ATTEMPTS } from './generated-abi.js';
import { Command } from './aggregate-command.js';
import { AGGREGATE_STEP, AGGREGATE_TRANSACT } from './aggregate-step.js';
import type {
  AggregateOptions,
  AggregatePart,
  CommandOptions,
  Executed,
  LoadOptions,
} from './aggregate-types.js';
import { type TypedEvent, rejectOptions } from './event-codec.js';
import { Client, InvalidArgumentError, type StreamId } from './index.js';

/**
 * Derives a state `S` from events `E`, and runs commands on it. It holds no state itself, so one
 * aggregate serves all streams and concurrent commands. A wrapper of a client sees its calls as
 * `readPage`, `read`, `query`, `appendResult` and `transact`.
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
  part(
    stream: StreamId | string,
    options: Pick<LoadOptions<S>, 'subject' | 'snapshot'> = {},
  ): AggregatePart<S, E> {
    const { subject, snapshot, ...rest } = options;
    rejectOptions(rest);
    return { definition: this.#options, stream, subject, snapshot };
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
    const { subject, snapshot, asOf, expectedVersion, ...common } = options;
    const part = { definition: this.#options, stream, subject, snapshot };
    const command = new Command(part, client, { ...checked(common), expectedVersion });
    do {
      await command.load(asOf);
      if (command.isRepeated || !command.decide(await decide(command.state))) {
        break;
      }
    } while (!command.settle((await Client[AGGREGATE_STEP](client, command.step)).progress));
    return command.result();
  }
}

/** The options of {@link executeAll}. */
export type ExecuteAllOptions = Omit<
  CommandOptions<never>,
  'subject' | 'snapshot' | 'asOf' | 'expectedVersion'
>;

function checked(options: ExecuteAllOptions): ExecuteAllOptions {
  const { requestId, metadata, metadataJson, timeoutMs, signal, ...rest } = options;
  rejectOptions(rest);
  return { requestId, metadata, metadataJson, timeoutMs, signal };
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
 * events for each part, which commit in one transaction unless any part has changed. Conflicts and
 * the options are as in {@link Aggregate.execute}.
 */
export async function executeAll<const P extends readonly Record<'definition', object>[]>(
  client: Client,
  parts: P,
  decide: (states: States<P>) => Decisions<P> | PromiseLike<Decisions<P>>,
  options: ExecuteAllOptions = {},
): Promise<{ -readonly [K in keyof P]: Executed<States<P>[K]> }> {
  const common = checked(options);
  const call = { timeoutMs: common.timeoutMs, signal: common.signal };
  const commands = parts.map(
    (part) => new Command(part as AggregatePart<unknown, TypedEvent>, client, common),
  );
  for (;;) {
    const steps = commands.map((command) => command.step);
    const { position, progress } = await Client[AGGREGATE_TRANSACT](client, steps, call);
    if (commands.map((command, index) => command.settle(progress[index] ?? [])).includes(true)) {
      break;
    }
    for (const command of commands) {
      await command.load(position);
    }
    if (commands.some((command) => command.isRepeated)) {
      break;
    }
    const decided: unknown = await decide(commands.map(({ state }) => state) as States<P>);
    if (!Array.isArray(decided) || decided.length !== commands.length) {
      throw new TypeError(`decide must return ${parts.length} arrays of events, one for each part`);
    }
    const lists = decided as (readonly TypedEvent[])[];
    if (!commands.map((command, index) => command.decide(lists[index])).includes(true)) {
      break;
    }
  }
  // Only the parts that got events know of an earlier command.
  const outcome = commands.find((command) => command.isRepeated);
  return commands.map((command) => command.result(outcome)) as never;
}

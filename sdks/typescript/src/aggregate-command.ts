/** Runs a load or a command on one or more aggregates. The library decides what comes next. */

import {
  COMMAND_COMMITTED,
  COMMAND_CURRENT,
  COMMAND_DECIDE,
  COMMAND_DECLINED,
  COMMAND_DONE,
  COMMAND_REPEATED,
} from './generated-abi.js';
import type { AggregatePart, CommandOptions, Executed } from './aggregate-types.js';
import {
  type CommandPlan,
  type CommandSteps,
  type PartOutput,
  type PartPlan,
  START_COMMAND,
} from './command-plan.js';
import type { TypedEvent } from './event-codec.js';
import { type Client, InvalidArgumentError, type NewEvent, type Page } from './index.js';
import { bypassError } from './overrides.js';

/** A part whose types do not matter. @internal */
export type AnyPart = AggregatePart<unknown, TypedEvent>;

type Metadata = Pick<CommandOptions<never>, 'metadata' | 'metadataJson'>;

/** A primitive value cannot be modified, so it is its own copy. */
const isPrimitive = (state: unknown): boolean => Object(state) !== state;

/** One aggregate's state during a command. */
class Part {
  state: unknown;
  /** The events for the next step. */
  events: NewEvent[] = [];
  #isEvolved = false;
  /** Recreates the state as it was before a decision, if that needs no load. */
  #restore: (() => unknown) | undefined;

  constructor(private readonly part: AnyPart) {
    const { definition, stream, subject, snapshot } = part;
    if (!snapshot) {
      return;
    }
    if (snapshot.stream !== stream || snapshot.subject !== subject) {
      throw new InvalidArgumentError('snapshot belongs to another stream or subject');
    }
    const { state } = snapshot;
    const copy = isPrimitive(state) ? () => state : definition.copy;
    if (copy === undefined) {
      throw new InvalidArgumentError('a snapshot needs the option copy, such as structuredClone');
    }
    // The application's functions get only copies, because they may modify a state.
    this.#restore = () => copy(state);
    this.state = copy(state);
  }

  get plan(): PartPlan {
    const { definition, stream, subject, snapshot, expectedVersion, isAppendOnly } = this.part;
    const { codec, summaryType, createStream, maxAttempts, skipRemoved } = definition;
    const summaryTypes = summaryType === undefined ? [] : codec.withOldTypes([summaryType]);
    const settings = { summaryTypes, createStream, maxAttempts, skipRemoved };
    return { stream, subject, snapshot, expectedVersion, isAppendOnly, ...settings };
  }

  /** Loading again after a conflict is cheaper than a copy before every append. */
  get isModified(): boolean {
    return this.#isEvolved && this.#restore === undefined;
  }

  /** Takes the result of a step. This part's events start at the index `first` of the page. */
  apply(output: PartOutput, page: Page, first: number, isCommitted: boolean): void {
    const { definition, stream, isAppendOnly } = this.part;
    const { codec, initial, evolve } = definition;
    this.events = [];
    if (output.isReset && !isAppendOnly) {
      this.state = initial();
      this.#restore = undefined;
    } else if (this.#isEvolved && !isCommitted && this.#restore) {
      this.state = this.#restore();
    }
    this.#isEvolved = false;
    if (output.pageEvents === 0) {
      return;
    }
    this.#restore = undefined;
    const end = first + output.pageEvents;
    const decode = codec.pageDecoder(page, stream, first, end);
    let { state } = this;
    for (let index = first; index < end; index += 1) {
      const value = decode(index);
      state = value === undefined ? state : evolve(state, value);
    }
    this.state = state;
  }

  /** Encodes a decision, and applies it to the state as readers will get it. */
  prepare(decision: unknown, metadata: Metadata, steps: CommandSteps): void {
    if (!(Symbol.iterator in Object(decision))) {
      throw new TypeError('decide must return an array of events, or [] for none');
    }
    const { definition, stream, subject, isAppendOnly } = this.part;
    const { codec } = definition;
    const events: NewEvent[] = [];
    const decided: TypedEvent[] = [];
    for (const value of decision as Iterable<TypedEvent>) {
      const { data, decoded } = codec.roundTrip(value);
      events.push({ data, type: value.type, subject, ...metadata });
      decided.push(decoded);
    }
    const changed = steps.hooked(events, stream);
    if (subject !== undefined && changed?.some((one) => one.subject && one.subject !== subject)) {
      throw new InvalidArgumentError("beforeWrite must not change an aggregate's subject");
    }
    const values = changed?.flatMap((event) => codec.readBack(event) ?? []) ?? decided;
    if (values.length > 0 && !isAppendOnly) {
      this.#evolve(values);
    }
    this.events = changed ?? events;
  }

  #evolve(values: readonly TypedEvent[]): void {
    const before = this.state;
    if (isPrimitive(before)) {
      this.#restore = () => before;
    }
    this.#isEvolved = true;
    const { evolve } = this.part.definition;
    this.state = values.reduce((state, value) => evolve(state, value), before);
  }

  result(steps: CommandSteps, index: number): Executed<unknown> {
    const { stream, subject, isAppendOnly } = this.part;
    const repeated = (steps.flags & COMMAND_REPEATED) !== 0;
    const outcome = { commitPosition: steps.commitPosition, repeated };
    // Nothing may continue from the result of a part that was not loaded.
    const progress = {
      ...steps.progress(index),
      ...(isAppendOnly && { version: 0, whole: false }),
    };
    return { state: this.state, stream, subject, ...progress, ...outcome };
  }
}

function start(client: Client, plan: CommandPlan): CommandSteps {
  if (typeof (client as Partial<Client> | undefined)?.[START_COMMAND] !== 'function') {
    throw bypassError('an aggregate needs a Client of this version, not a wrapper or a mock');
  }
  return client[START_COMMAND](client, plan);
}

function prepare(parts: Part[], decisions: unknown, metadata: Metadata, steps: CommandSteps): void {
  const problem = `decide must return ${parts.length} arrays of events, one for each part`;
  if (!Array.isArray(decisions)) {
    throw new TypeError(problem);
  }
  if (decisions.length !== parts.length) {
    throw new InvalidArgumentError(`${problem}, but returned ${decisions.length}`);
  }
  parts.forEach((part, index) => {
    part.prepare(decisions[index], metadata, steps);
  });
}

/** Takes steps until the end. `decide` returns an array of events for each part. @internal */
export async function runCommand(
  client: Client,
  selected: readonly AnyPart[],
  decide: (states: unknown[]) => unknown,
  options: Omit<CommandPlan, 'parts'> & Metadata,
): Promise<Executed<unknown>[]> {
  const { metadata, metadataJson, ...plan } = options;
  const parts = selected.map((part) => new Part(part));
  const steps = start(client, { ...plan, parts: parts.map((part) => part.plan) });
  const has = (flag: number): boolean => (steps.flags & flag) !== 0;
  let failure: { error: unknown } | undefined;
  // A decision that threw or has no events stands only if the states are current.
  const isDeclined = (): boolean =>
    has(COMMAND_DECLINED) ||
    (has(COMMAND_DECIDE) && has(COMMAND_CURRENT) && parts.every((one) => !one.events.length));
  while (!has(COMMAND_DONE) && !isDeclined()) {
    const page = await steps.step(parts);
    let first = 0;
    parts.forEach((part, index) => {
      const output = steps.output(index);
      part.apply(output, page, first, has(COMMAND_COMMITTED));
      first += output.pageEvents;
    });
    if (has(COMMAND_DECIDE)) {
      failure = undefined;
      try {
        const decisions = await decide(parts.map(({ state }) => state));
        prepare(parts, decisions, { metadata, metadataJson }, steps);
      } catch (error) {
        failure = { error };
        parts.forEach((part) => (part.events = []));
      }
    }
  }
  if (failure && isDeclined()) {
    throw failure.error;
  }
  return parts.map((part, index) => part.result(steps, index));
}

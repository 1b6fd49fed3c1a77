/**
 * Events as a discriminated union, and commands that load a state, decide and append.
 *
 * @module
 */

export {
  Aggregate,
  type Decisions,
  type ExecuteAllOptions,
  type States,
  executeAll,
} from './aggregate.js';
export type {
  AggregateOptions,
  AggregatePart,
  CommandOptions,
  Executed,
  LoadOptions,
  PartOptions,
  Snapshot,
} from './aggregate-types.js';
export {
  EventCodec,
  type EventCodecOptions,
  EventDecodeError,
  type FieldOptions,
  type TypedEvent,
  type Upcaster,
  type Validators,
} from './event-codec.js';
export type { FieldDeclaration } from './event-fields.js';

/**
 * Events as a discriminated union, and commands that load a state, decide and append.
 *
 * @module
 */

export {
  Aggregate,
  type AggregateOptions,
  type CommandOptions,
  type Executed,
  type LoadOptions,
  type Snapshot,
} from './aggregate.js';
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

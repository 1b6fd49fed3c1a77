/** Converts transactions, their results and the options of writes. @internal */

import { REPEAT_UNKNOWN, REPEAT_YES } from './generated-abi.js';
import { type Packed, listOf, pack } from './append.js';
import { expectedOffsetOf, keyOf, list, targetStream, text, u64 } from './arguments.js';
import { hooked } from './before-write.js';
import { hasAppendOptions, packAppend } from './generated-options.js';
import { InvalidArgumentError } from './generated.js';
import type { StreamId } from './ids.js';
import { withJson } from './json.js';
import type { NativeCondition, NativePart, NativeWrite, U64 } from './native.js';
import { checkKnown } from './options.js';
import { type Answer, counted } from './queue.js';
import type {
  AppendOptions,
  AppendResult,
  BeforeWrite,
  Data,
  NewEvent,
  StreamAppend,
  StreamCondition,
  TransactOptions,
  TransactResult,
} from './types.js';

/** @internal */
export interface PackedTransaction extends Packed {
  /** The appends, then the conditions. */
  readonly parts: readonly NativePart[];
  readonly appendCount: number;
  readonly more: NativeWrite | undefined;
}

const APPEND_PROPERTIES = ['streamId', 'events', 'expectedOffset'];

/** Returns the id of a part's stream, or 0 for a name, and adds its line of `streamNames`. */
function idOf(stream: U64 | string, name: string, lines: string[]): U64 {
  const isName = typeof stream === 'string';
  lines.push(isName ? `=${String(targetStream(stream))}\n` : '\n');
  return isName ? 0 : u64(stream, name);
}

const hasName = (lines: readonly string[]): boolean => lines.some((line) => line !== '\n');

/**
 * Converts the options that appends and transactions share, if any is given. `parts` has the lines
 * of a transaction's parts. @internal
 */
export function writeOptionsOf(
  options: AppendOptions<StreamId | string>,
  parts?: readonly string[],
): NativeWrite | undefined {
  const isPlain = options.key === undefined && options.conditions === undefined;
  if (isPlain && !hasAppendOptions(options) && (parts === undefined || !hasName(parts))) {
    return undefined;
  }
  const { key, conditions = [], requestId } = options;
  if (requestId === '') {
    // The library would take it as absent, and a repeat would be stored again.
    throw new InvalidArgumentError('requestId is empty; give each request its own id, or omit it');
  }
  const lines = [...(parts ?? [])];
  const packed = list(conditions, 'conditions', (condition, name): NativeCondition => {
    checkKnown(condition, name, ['subject', 'sinceOffset', 'streamId']);
    return [
      idOf(condition.streamId ?? 0, `${name}.streamId`, lines),
      u64(condition.sinceOffset, `${name}.sinceOffset`),
      text(condition.subject, `${name}.subject`),
    ];
  });
  // Unlike a copy, a derived object keeps the options that are getters or inherited.
  const named = hasName(lines)
    ? (Object.create(options, { streamNames: { value: lines.join('') } }) as typeof options)
    : options;
  const { flags, numbers, strings } = packAppend(named);
  const native = key === undefined ? undefined : keyOf(key);
  return { key: native, flags, numbers, strings, conditions: packed };
}

function streamOf(
  part: StreamAppend<StreamId | string> | StreamCondition<StreamId | string>,
  name: string,
  known: readonly string[],
  lines: string[],
): U64 {
  checkKnown(part, name, known);
  return idOf(part.streamId, `${name}.streamId`, lines);
}

/** Returns the appends of a transaction with the events that the hook wants. @internal */
export function hookedAppends(
  beforeWrite: BeforeWrite,
  appends: readonly StreamAppend<StreamId | string>[],
): StreamAppend<StreamId | string>[] {
  return list(appends, 'appends', (append, name) => {
    checkKnown(append, name, APPEND_PROPERTIES);
    const { streamId, events, expectedOffset } = append;
    return { streamId, events: hooked(beforeWrite, events, streamId), expectedOffset };
  });
}

/** Packs a transaction; the result is valid until anything else is packed. @internal */
export function packTransaction(
  appends: readonly StreamAppend<StreamId | string>[],
  options: TransactOptions<StreamId | string>,
): PackedTransaction {
  const { unchanged = [] } = options;
  const events: (Data | NewEvent)[] = [];
  const lines: string[] = [];
  const written = list(appends, 'appends', (append, name): NativePart => {
    const stream = streamOf(append, name, APPEND_PROPERTIES, lines);
    const expected = expectedOffsetOf(append.expectedOffset, `${name}.expectedOffset`);
    const before = events.length;
    for (const event of listOf(append.events)) {
      events.push(event);
    }
    return [stream, expected, events.length - before];
  });
  const conditions = list(unchanged, 'unchanged', (condition, name): NativePart => {
    const stream = streamOf(condition, name, ['streamId', 'expectedOffset'], lines);
    return [stream, u64(condition.expectedOffset, `${name}.expectedOffset`), 0];
  });
  const more = writeOptionsOf(options, lines);
  return { ...pack(events), parts: [...written, ...conditions], appendCount: written.length, more };
}

function repeatedOf(answer: Answer): boolean | undefined {
  const repeat = answer.number(3);
  return repeat === REPEAT_UNKNOWN ? undefined : repeat === REPEAT_YES;
}

/** Returns the decoder for an append of this many events. @internal */
export function appendedOf(count: number): (answer: Answer) => AppendResult {
  return (answer) =>
    withJson({
      firstOffset: answer.number(0),
      count,
      timestampNs: answer.big(2),
      position: answer.number(1),
      repeated: repeatedOf(answer),
    });
}

/** Decodes the result of a transaction. @internal */
export function transactedOf(answer: Answer): TransactResult {
  return withJson({
    firstOffsets: (answer.payload as U64[]).map(counted),
    timestampNs: answer.big(1),
    position: answer.number(0),
    repeated: repeatedOf(answer),
  });
}

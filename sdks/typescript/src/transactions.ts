/** Converts transactions, their results and the options of writes. @internal */

import { REPEAT_UNKNOWN, REPEAT_YES } from './generated-abi.js';
import { type Packed, listOf, pack } from './append.js';
import { expectedOffsetOf, flag, keyOf, list, text, u64 } from './arguments.js';
import { hasAppendOptions, packAppend } from './generated-options.js';
import { InvalidArgumentError } from './generated.js';
import { withJson, withJsonOf } from './json.js';
import type { NativeCondition, NativePart, NativeWrite, U64 } from './native.js';
import { checkKnown } from './options.js';
import { type Answer, counted } from './queue.js';
import type {
  AppendOptions,
  AppendResult,
  Data,
  NewEvent,
  StreamAppend,
  StreamCondition,
  TransactOptions,
  TransactResult,
  WriteOptions,
} from './types.js';

/** @internal */
export interface PackedTransaction extends Packed {
  /** The appends, then the conditions. */
  readonly parts: readonly NativePart[];
  readonly appendCount: number;
}

/** Converts the options that appends and transactions share, if any is given. @internal */
export function writeOptionsOf(options: AppendOptions): NativeWrite | undefined {
  if (options.key === undefined && options.conditions === undefined && !hasAppendOptions(options)) {
    return undefined;
  }
  const { key, conditions = [], requestId } = options;
  if (requestId === '') {
    // The library would take it as absent, and a repeat would be stored again.
    throw new InvalidArgumentError('requestId is empty; give each request its own id, or omit it');
  }
  const { flags, numbers, strings } = packAppend(options);
  return {
    key: key === undefined ? undefined : keyOf(key),
    flags,
    numbers,
    strings,
    conditions: list(conditions, 'conditions', (condition, name): NativeCondition => {
      checkKnown(condition, name, ['subject', 'sinceOffset', 'streamId']);
      return [
        u64(condition.streamId ?? 0, `${name}.streamId`),
        u64(condition.sinceOffset, `${name}.sinceOffset`),
        text(condition.subject, `${name}.subject`),
      ];
    }),
  };
}

function streamOf(
  part: StreamAppend | StreamCondition,
  name: string,
  known: readonly string[],
): U64 {
  checkKnown(part, name, known);
  return u64(part.streamId, `${name}.streamId`);
}

/** Packs a transaction; the result is valid until anything else is packed. @internal */
export function packTransaction(
  appends: readonly StreamAppend[],
  options: TransactOptions,
): PackedTransaction {
  const { unchanged = [] } = options;
  const events: (Data | NewEvent)[] = [];
  const written = list(appends, 'appends', (append, name): NativePart => {
    const stream = streamOf(append, name, ['streamId', 'events', 'expectedOffset']);
    const expected = expectedOffsetOf(append.expectedOffset, `${name}.expectedOffset`);
    const before = events.length;
    for (const event of listOf(append.events)) {
      events.push(event);
    }
    return [stream, expected, events.length - before];
  });
  const conditions = list(unchanged, 'unchanged', (condition, name): NativePart => {
    const stream = streamOf(condition, name, ['streamId', 'expectedOffset']);
    return [stream, u64(condition.expectedOffset, `${name}.expectedOffset`), 0];
  });
  return { ...pack(events), parts: [...written, ...conditions], appendCount: written.length };
}

/** Where `repeated` appears, in addition to the property itself. */
type RepeatReport = 'enumerable' | 'json' | 'nowhere';

function reportOf(options: AppendOptions): RepeatReport {
  if (flag(options.reportRepeat, 'reportRepeat')) {
    return 'enumerable';
  }
  return options.idempotent === true || options.requestId !== undefined ? 'json' : 'nowhere';
}

/**
 * Deep equality compares the same properties that a spread copies. A repeat must equal the
 * original, so `repeated` is only enumerable on request.
 */
function writeResult<T extends Record<string, unknown>>(
  answer: Answer,
  report: RepeatReport,
  fields: T,
): T {
  const repeat = answer.number(3);
  const repeated = repeat === REPEAT_UNKNOWN ? undefined : repeat === REPEAT_YES;
  if (report === 'enumerable') {
    return withJson({ ...fields, repeated });
  }
  Object.defineProperty(fields, 'repeated', { value: repeated });
  return report === 'json' ? withJsonOf(fields, { ...fields, repeated }) : withJson(fields);
}

/** Returns the decoder for an append of this many events. @internal */
export function appendedOf(count: number, options: WriteOptions): (answer: Answer) => AppendResult {
  const report = reportOf(options);
  return (answer) =>
    writeResult(answer, report, {
      firstOffset: answer.number(0),
      count,
      timestampNs: answer.big(2),
      position: answer.number(1),
    });
}

/** Returns the decoder for a transaction. @internal */
export function transactedOf(options: WriteOptions): (answer: Answer) => TransactResult {
  const report = reportOf(options);
  return (answer) =>
    writeResult(answer, report, {
      firstOffsets: (answer.payload as U64[]).map(counted),
      timestampNs: answer.big(1),
      position: answer.number(0),
    });
}

/** Packs events for the library, which copies them before the call returns. @internal */

import { hasUtf8, text } from './arguments.js';
import { Limit } from './generated.js';
import { type ColumnValue, type EventColumn, columnsOf } from './new-events.js';
import { type Buffer, room, utf8Length } from './platform.js';
import type { Data, NewEvent } from './types.js';

/** The concatenated data of events, then their attributes, and the length of each. @internal */
export interface Packed {
  readonly data: Uint8Array;
  readonly lengths: Uint32Array;
  /** The attributes that have a column, as bits. */
  readonly attributes: number;
}

/**
 * Batches up to this size are packed into a buffer that is reused, because allocating a new one
 * takes longer than the copy.
 */
const KEPT_BYTES = 1_048_576;
const KEPT_LENGTHS = 8_192;

const TIME_BYTES = BigInt64Array.BYTES_PER_ELEMENT;

/**
 * Texts up to this average length are encoded together, because each call of the encoder costs more
 * than encoding them.
 */
const JOINED_BYTES = 128;

/** In Node 20, calling it directly takes half as long as looking it up for each event. */
// eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with a receiver
const copyBytes = Uint8Array.prototype.set;

let keptData = room(0);
const keptLengths = new Uint32Array(KEPT_LENGTHS);

/** Returns a buffer for a batch. The reused buffer is no larger than the largest batch so far. */
function roomFor(bytes: number): Buffer {
  if (bytes > KEPT_BYTES) {
    return room(bytes);
  }
  if (bytes > keptData.length) {
    keptData = room(bytes);
  }
  return keptData.subarray(0, bytes);
}

function roomForLengths(count: number): Uint32Array {
  return count <= KEPT_LENGTHS ? keptLengths.subarray(0, count) : new Uint32Array(count);
}

/**
 * Returns the events as a list. A single string is refused, because JavaScript would iterate over
 * its characters. @internal
 */
export function listOf(events: Iterable<Data | NewEvent>): readonly (Data | NewEvent)[] {
  if (Array.isArray(events)) {
    return events as readonly (Data | NewEvent)[];
  }
  const isIterable = Symbol.iterator in Object(events);
  if (!isIterable || typeof events === 'string' || events instanceof Uint8Array) {
    throw new TypeError('events must be a list of events; put one event into an array');
  }
  const list: (Data | NewEvent)[] = [];
  for (const event of events) {
    list.push(event);
    // The library would refuse this many anyway, and a generator may never end.
    if (list.length > Limit.BATCH_EVENTS) {
      break;
    }
  }
  return list;
}

/** Packs events; the result is valid until the next call. @internal */
export function pack(events: Iterable<Data | NewEvent>): Packed {
  const list = listOf(events);
  const only = list[0];
  if (list.length === 1 && only instanceof Uint8Array) {
    return { data: only, lengths: roomForLengths(1).fill(only.length), attributes: 0 };
  }
  // This runs the caller's getters, which may append too, so it precedes any use of the buffers.
  const { attributes, count, columns } = columnsOf(list);
  const lengths = roomForLengths(count * columns.length);
  const measured = columns.map((column, index) => measure(column, lengths, index * count));
  const data = roomFor(measured.reduce((sum, { bytes }) => sum + bytes, 0));
  let offset = 0;
  for (const { content, bytes } of measured) {
    if (typeof content === 'string') {
      writeRepeated(content, data, offset, bytes);
    } else {
      writeEach(content, data, offset);
    }
    offset += bytes;
  }
  return { data, lengths, attributes };
}

type Values = readonly ColumnValue[];

interface MeasuredColumn {
  /** The values, or a string that fills the column when it is written once or repeatedly. */
  readonly content: Values | string;
  readonly bytes: number;
}

/**
 * Validates a column's strings, and stores the lengths of its values from index `first` on. The two
 * common kinds of column have their own loops, which V8 compiles for a single type of value.
 */
function measure(column: EventColumn, lengths: Uint32Array, first: number): MeasuredColumn {
  const uniform = typeof column.values[0] === 'string' ? measureAscii : measureBytes;
  return uniform(column.values, lengths, first) ?? measureAny(column, lengths, first);
}

function measureBytes(
  values: Values,
  lengths: Uint32Array,
  first: number,
): MeasuredColumn | undefined {
  let bytes = 0;
  for (let index = 0; index < values.length; index += 1) {
    const value = values[index];
    if (typeof value !== 'object') {
      return undefined;
    }
    // The same as byteLength, which is ten times slower in Node 20.
    bytes += lengths[first + index] = value.length;
  }
  return { content: values, bytes };
}

function measureAscii(
  values: Values,
  lengths: Uint32Array,
  first: number,
): MeasuredColumn | undefined {
  const sample = values[0] as string;
  let bytes = 0;
  let isConstant = true;
  for (let index = 0; index < values.length; index += 1) {
    const value = values[index];
    if (typeof value !== 'string') {
      return undefined;
    }
    isConstant &&= value === sample;
    bytes += lengths[first + index] = value.length;
  }
  if (bytes > JOINED_BYTES * values.length) {
    return undefined;
  }
  const content = isConstant ? sample : concatenated(values as readonly string[]);
  // Only ASCII has one byte for each character, and it is always valid.
  return utf8Length(content) === content.length ? { content, bytes } : undefined;
}

/** V8 does this faster than `join` for short strings. */
const concatenated = (values: readonly string[]): string =>
  values.reduce((all, value) => all + value, '');

function measureAny(
  { values, path }: EventColumn,
  lengths: Uint32Array,
  first: number,
): MeasuredColumn {
  let bytes = 0;
  values.forEach((value, index) => {
    if (typeof value === 'string' && !hasUtf8(value)) {
      text(value, `events[${index}]${path}`);
    }
    bytes += lengths[first + index] = bytesOf(value);
  });
  const joins =
    bytes <= JOINED_BYTES * values.length && values.every((value) => typeof value === 'string');
  return { content: joins ? values.join('') : values, bytes };
}

function bytesOf(value: ColumnValue): number {
  if (typeof value === 'string') {
    return value === '' ? 0 : utf8Length(value);
  }
  return typeof value === 'bigint' ? TIME_BYTES : value.length;
}

function writeRepeated(value: string, data: Buffer, start: number, bytes: number): void {
  for (let done = data.write(value, start); done < bytes; done *= 2) {
    data.copyWithin(start + done, start, start + Math.min(done, bytes - done));
  }
}

function writeEach(values: Values, data: Buffer, start: number): void {
  let offset = start;
  let times: DataView | undefined;
  // eslint-disable-next-line @typescript-eslint/prefer-for-of -- an iterator is measurably slower
  for (let index = 0; index < values.length; index += 1) {
    const value = values[index] ?? '';
    if (typeof value === 'string') {
      offset += data.write(value, offset);
    } else if (typeof value === 'bigint') {
      times ??= new DataView(data.buffer, data.byteOffset, data.length);
      times.setBigInt64(offset, value, true);
      offset += TIME_BYTES;
    } else {
      copyBytes.call(data, value, offset);
      offset += value.length;
    }
  }
}

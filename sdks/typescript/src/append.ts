/** Packs events for the library, which copies them before the call returns. @internal */

import { hasUtf8, text } from './arguments.js';
import { Limit } from './generated.js';
import { type ColumnValue, columnsOf } from './new-events.js';
import { type Buffer, isBytes, room, utf8Length } from './platform.js';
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
const KEPT_LENGTHS = 1_024;

const TIME_BYTES = BigInt64Array.BYTES_PER_ELEMENT;

/**
 * Texts up to this average length are encoded together, because each call of the encoder costs more
 * than encoding them.
 */
const JOINED_BYTES = 128;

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

/** Returns the length of an event that is only data, or undefined for anything else. */
function lengthOf(event: Data | NewEvent | undefined, index: number): number | undefined {
  if (typeof event === 'string') {
    return utf8Length(hasUtf8(event) ? event : text(event, `events[${index}]`));
  }
  // The second check also recognises arrays of other realms, such as a test runner's.
  if (event instanceof Uint8Array || isBytes(event)) {
    // The same as byteLength, which is ten times slower in Node 20.
    return event.length;
  }
  return undefined;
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
  const count = list.length;
  const lengths = roomForLengths(count);
  let total = 0;
  for (let index = 0; index < count; index += 1) {
    const length = lengthOf(list[index], index);
    if (length === undefined) {
      return packColumns(list);
    }
    lengths[index] = length;
    total += length;
  }
  const only = list[0];
  if (count === 1 && only instanceof Uint8Array) {
    return { data: only, lengths, attributes: 0 };
  }
  const data = roomFor(total);
  write(list as readonly Data[], total, data, 0);
  return { data, lengths, attributes: 0 };
}

/** Packs events of which some have attributes. */
function packColumns(events: readonly (Data | NewEvent)[]): Packed {
  // This runs the caller's getters, which may append too, so it precedes any use of the buffers.
  const { attributes, columns } = columnsOf(events);
  const lengths = roomForLengths(columns.reduce((count, column) => count + column.length, 0));
  let at = 0;
  const totals = columns.map((column) => {
    let total = 0;
    for (const value of column) {
      const length = bytesOf(value);
      lengths[at] = length;
      at += 1;
      total += length;
    }
    return total;
  });
  const data = roomFor(totals.reduce((sum, total) => sum + total));
  let offset = 0;
  for (const [index, column] of columns.entries()) {
    const total = totals[index] ?? 0;
    write(column, total, data, offset);
    offset += total;
  }
  return { data, lengths, attributes };
}

function bytesOf(value: ColumnValue): number {
  if (typeof value === 'string') {
    return value === '' ? 0 : utf8Length(value);
  }
  return typeof value === 'bigint' ? TIME_BYTES : value.length;
}

/** Writes values, which have `total` bytes together, from an offset on. */
function write(values: readonly ColumnValue[], total: number, data: Buffer, start: number): void {
  if (total <= JOINED_BYTES * values.length && values.every((value) => typeof value === 'string')) {
    data.write(values.join(''), start);
    return;
  }
  let offset = start;
  let times: DataView | undefined;
  for (const value of values) {
    if (typeof value === 'string') {
      offset += data.write(value, offset);
    } else if (typeof value === 'bigint') {
      times ??= new DataView(data.buffer, data.byteOffset, data.length);
      times.setBigInt64(offset, value, true);
      offset += TIME_BYTES;
    } else {
      data.set(value, offset);
      offset += value.length;
    }
  }
}

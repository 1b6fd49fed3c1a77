/** Packs events for the library, which copies them before the call returns. @internal */

import { Attribute } from './generated-abi.js';
import { ColumnWriter } from './column-writer.js';
import { Limit } from './generated.js';
import {
  checkProperties,
  isEventObject,
  isGiven,
  metadataOf,
  textOf,
  timeOf,
  wrongValue,
} from './new-events.js';
import { isBytes } from './platform.js';
import type { Data, NewEvent } from './types.js';

/** The concatenated data of events, then their attributes, and the length of each. @internal */
export interface Packed {
  readonly data: Uint8Array;
  readonly lengths: Uint32Array;
  /** The attributes that have a column, as bits. */
  readonly attributes: number;
}

/** Smaller batches reuse their array of lengths. */
const KEPT_EVENTS = 4_096;

/** Bounds the length of joined types and subjects. */
const RUN_EVENTS = 1_024;

const time = new BigInt64Array(1);
const timeBytes = new Uint8Array(time.buffer);

/**
 * Returns the events as a list. A single string is refused, because JavaScript would iterate over
 * its characters. @internal
 */
export function listOf(events: Iterable<Data | NewEvent>): readonly (Data | NewEvent)[] {
  if (Array.isArray(events)) {
    return events as readonly (Data | NewEvent)[];
  }
  const isIterable = Symbol.iterator in Object(events);
  if (!isIterable || typeof events === 'string' || isBytes(events)) {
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

const writerOf = (property: keyof NewEvent): ColumnWriter =>
  new ColumnWriter((index) => `events[${index}].${property}`);

/** Validates and copies each event in one pass. */
class Packer {
  private events: readonly unknown[] = [];
  private readonly data = new ColumnWriter(
    (index) => `events[${index}]${typeof this.events[index] === 'string' ? '' : '.data'}`,
  );
  private readonly type = writerOf('type');
  private readonly subject = writerOf('subject');
  private readonly eventId = writerOf('eventId');
  private readonly time = writerOf('time');
  private readonly metadata = writerOf('metadataJson');
  /** In the order of their columns. */
  private readonly attributes = [
    { bit: 1 << Attribute.Type, writer: this.type },
    { bit: 1 << Attribute.Subject, writer: this.subject },
    { bit: 1 << Attribute.EventId, writer: this.eventId },
    { bit: 1 << Attribute.Time, writer: this.time },
    { bit: 1 << Attribute.Metadata, writer: this.metadata },
  ];
  private readonly columns = 1 + this.attributes.length;
  private readonly lengths = new Uint32Array(KEPT_EVENTS * this.columns);

  pack(events: readonly unknown[]): Packed {
    const count = events.length;
    const all = count * this.columns;
    const lengths = count <= KEPT_EVENTS ? this.lengths.fill(0, 0, all) : new Uint32Array(all);
    this.data.begin(lengths, 0, count);
    this.attributes.forEach(({ writer }, column) => {
      writer.begin(lengths, (1 + column) * count, count);
    });
    this.events = events;
    this.addAll(events, lengths, count);
    const packed = this.join(lengths, count);
    this.events = [];
    return packed;
  }

  /** Each kind of event has its own loop, which V8 compiles for that kind alone. */
  private addAll(events: readonly unknown[], lengths: Uint32Array, count: number): void {
    for (let index = 0; index < count;) {
      const event = events[index];
      if (typeof event === 'string') {
        this.data.addText(index++, event);
      } else if (isBytes(event)) {
        index = this.data.addByteRun(events, index);
      } else if (isEventObject(event)) {
        index = this.addObjectRun(events, index, lengths, count);
      } else {
        const wanted = 'a Uint8Array, such as a Buffer, a string, or an object with data';
        throw wrongValue(index, '', wanted, event);
      }
    }
  }

  /**
   * Adds consecutive event objects, and returns their end. Types and subjects are joined in local
   * variables, which need no write barrier.
   */
  private addObjectRun(
    events: readonly unknown[],
    from: number,
    lengths: Uint32Array,
    count: number,
  ): number {
    const end = Math.min(count, from + RUN_EVENTS);
    let types = '';
    let subjects = '';
    let type = '';
    let typeFrom = from;
    let index = from;
    for (; index < end; index += 1) {
      const event = events[index];
      if (!isEventObject(event)) {
        break;
      }
      checkProperties(event, index);
      this.addData(index, event.data);
      const nextType = textOf(event.type, index, '.type');
      if (nextType !== type) {
        types += type.repeat(index - typeFrom);
        type = nextType;
        typeFrom = index;
      }
      const subject = textOf(event.subject, index, '.subject');
      subjects += subject;
      lengths[count + index] = type.length;
      lengths[2 * count + index] = subject.length;
      if (
        isGiven(event.eventId ?? event.timeNs ?? event.time ?? event.metadataJson ?? event.metadata)
      ) {
        this.addRareAttributes(index, event);
      }
    }
    this.type.addJoined(from, index, types + type.repeat(index - typeFrom));
    this.subject.addJoined(from, index, subjects);
    return index;
  }

  private addData(index: number, data: Data): void {
    if (typeof data === 'string') {
      this.data.addText(index, data);
    } else if (isBytes(data)) {
      this.data.addBytes(index, data);
    } else {
      throw wrongValue(index, '.data', 'a Uint8Array, such as a Buffer, or a string', data);
    }
  }

  private addRareAttributes(index: number, event: NewEvent): void {
    this.eventId.addText(index, textOf(event.eventId, index, '.eventId'));
    const timeNs = timeOf(event, index);
    if (timeNs !== undefined) {
      time[0] = timeNs;
      this.time.addBytes(index, timeBytes);
    }
    this.metadata.addText(index, metadataOf(event, index));
  }

  /** Moves the attributes that some event has after the data, and clears all columns. */
  private join(lengths: Uint32Array, count: number): Packed {
    let attributes = 0;
    let from = count;
    let to = count;
    for (const { bit, writer } of this.attributes) {
      if (!writer.isEmpty) {
        this.data.write(count, writer.finish());
        if (to !== from) {
          lengths.copyWithin(to, from, from + count);
        }
        attributes |= bit;
        to += count;
      }
      writer.clear();
      from += count;
    }
    const data = this.data.finish();
    this.data.clear();
    return { data, lengths: lengths.subarray(0, to), attributes };
  }
}

/** Absent while it is in use, because an event's getters may append too. An error discards it. */
let idle: Packer | undefined;
const oneLength = new Uint32Array(1);

/** Packs events; the result is valid until the next call. @internal */
export function pack(events: Iterable<Data | NewEvent>): Packed {
  const list = listOf(events);
  const only = list[0];
  if (list.length === 1 && isBytes(only)) {
    oneLength[0] = only.length;
    return { data: only, lengths: oneLength, attributes: 0 };
  }
  const packer = idle ?? new Packer();
  idle = undefined;
  const packed = packer.pack(list);
  idle = packer;
  return packed;
}

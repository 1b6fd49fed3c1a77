/** Decodes the attributes of a page's events. @internal */

import { Attribute } from './generated-abi.js';
import type { Buffer } from './platform.js';
import { TextReader } from './texts.js';
import { millisecondsOf } from './times.js';
import type { EventAttributes, NewEvent } from './types.js';

type Writable = { -readonly [Name in keyof EventAttributes]: EventAttributes[Name] };

/** The metadata of events, once somebody has asked for it. */
const parsed = new WeakMap<object, unknown>();

function parsedMetadata(this: { readonly metadataJson: string }): unknown {
  if (!parsed.has(this)) {
    parsed.set(this, JSON.parse(this.metadataJson));
  }
  return parsed.get(this);
}

/** It is a property of the event, not of its class, so that copies of the event have it too. */
const LAZY_METADATA = { get: parsedMetadata, enumerable: true, configurable: true };

/** Whether an event was read, and nobody has seen its `metadata` object yet. @internal */
export function hasUnparsedMetadata(event: NewEvent): boolean {
  return (
    !parsed.has(event) && Object.getOwnPropertyDescriptor(event, 'metadata')?.get === parsedMetadata
  );
}

/** Returns the number of columns for a set of attributes. @internal */
export function columnCount(attributes: number): number {
  let count = 0;
  for (let rest = attributes; rest !== 0; rest &= rest - 1) {
    count += 1;
  }
  return count;
}

/** The attributes of a page, as `KmbAttributes` of the C ABI describes them. @internal */
export interface AttributeColumns {
  readonly attributes: number;
  readonly ends: Uint32Array;
  readonly values: Buffer;
}

/** Returns the index of an attribute's first end, or undefined if no event has the attribute. */
function firstOf(
  columns: AttributeColumns,
  attribute: Attribute,
  count: number,
): number | undefined {
  const bit = 1 << attribute;
  return columns.attributes & bit ? columnCount(columns.attributes & (bit - 1)) * count : undefined;
}

/** @internal */
export function textsOf(
  columns: AttributeColumns,
  attribute: Attribute,
  count: number,
): TextReader | undefined {
  const first = firstOf(columns, attribute, count);
  return first === undefined ? undefined : new TextReader(columns.values, columns.ends, first);
}

type TimeReader = (index: number) => bigint | undefined;

function timesOf(columns: AttributeColumns, count: number): TimeReader | undefined {
  const first = firstOf(columns, Attribute.Time, count);
  if (first === undefined) {
    return undefined;
  }
  const { ends, values } = columns;
  const times = new DataView(values.buffer, values.byteOffset, values.length);
  return (index) => {
    const start = ends[first + index - 1] ?? 0;
    return ends[first + index] === start ? undefined : times.getBigInt64(start, true);
  };
}

/** Decodes the attributes of `count` events, in ascending order. @internal */
export class AttributeDecoder {
  private readonly types: TextReader | undefined;
  private readonly subjects: TextReader | undefined;
  private readonly ids: TextReader | undefined;
  private readonly times: TimeReader | undefined;
  private readonly metadata: TextReader | undefined;

  constructor(columns: AttributeColumns, count: number) {
    this.types = textsOf(columns, Attribute.Type, count);
    this.subjects = textsOf(columns, Attribute.Subject, count);
    this.ids = textsOf(columns, Attribute.EventId, count);
    this.times = timesOf(columns, count);
    this.metadata = textsOf(columns, Attribute.Metadata, count);
  }

  /** Gives an event the attributes that it has, and no other properties. */
  addTo(event: Writable, index: number): void {
    const type = this.types?.at(index);
    if (type !== undefined) {
      event.type = type;
    }
    const subject = this.subjects?.at(index);
    if (subject !== undefined) {
      event.subject = subject;
    }
    const eventId = this.ids?.at(index);
    if (eventId !== undefined) {
      event.eventId = eventId;
    }
    const timeNs = this.times?.(index);
    if (timeNs !== undefined) {
      event.time = new Date(millisecondsOf(timeNs));
      event.timeNs = timeNs;
    }
    const metadataJson = this.metadata?.at(index);
    if (metadataJson !== undefined) {
      event.metadataJson = metadataJson;
      Object.defineProperty(event, 'metadata', LAZY_METADATA);
    }
  }
}

/** Decodes the attributes of a page's events. @internal */

import { Attribute } from './abi.js';
import type { Buffer } from './platform.js';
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
export class AttributeColumns {
  readonly #attributes: number;
  readonly #ends: Uint32Array;
  readonly #values: Buffer;

  constructor(attributes: number, ends: Uint32Array, values: Buffer) {
    this.#attributes = attributes;
    this.#ends = ends;
    this.#values = values;
  }

  /** Gives each of the page's events the attributes that it has, and no other properties. */
  addTo(events: readonly Writable[]): void {
    this.#texts(Attribute.Type, events, (event, text) => {
      event.type = text;
    });
    this.#texts(Attribute.Subject, events, (event, text) => {
      event.subject = text;
    });
    this.#texts(Attribute.EventId, events, (event, text) => {
      event.eventId = text;
    });
    const { buffer, byteOffset, byteLength } = this.#values;
    const values = new DataView(buffer, byteOffset, byteLength);
    this.#each(Attribute.Time, events, (event, start) => {
      const timeNs = values.getBigInt64(start, true);
      event.time = new Date(millisecondsOf(timeNs));
      event.timeNs = timeNs;
    });
    this.#texts(Attribute.Metadata, events, (event, text) => {
      event.metadataJson = text;
      Object.defineProperty(event, 'metadata', LAZY_METADATA);
    });
  }

  /** Visits the events that have an attribute, with the place of its value. */
  #each(
    attribute: Attribute,
    events: readonly Writable[],
    visit: (event: Writable, start: number, end: number) => void,
  ): void {
    const bit = 1 << attribute;
    if ((this.#attributes & bit) === 0) {
      return;
    }
    let at = columnCount(this.#attributes & (bit - 1)) * events.length;
    let start = at === 0 ? 0 : (this.#ends[at - 1] ?? 0);
    for (const event of events) {
      const end = this.#ends[at] ?? start;
      if (end > start) {
        visit(event, start, end);
      }
      start = end;
      at += 1;
    }
  }

  /**
   * Each text is decoded by itself, because a slice of the column's text would keep all of it
   * alive. Neighbours with the same value share one string.
   */
  #texts(
    attribute: Attribute,
    events: readonly Writable[],
    set: (event: Writable, text: string) => void,
  ): void {
    const values = this.#values;
    let [text, textStart, textBytes] = ['', 0, 0];
    this.#each(attribute, events, (event, start, end) => {
      if (end - start !== textBytes || !isRepeated(values, textStart, start, textBytes)) {
        text = values.toString('utf8', start, end);
        textStart = start;
        textBytes = end - start;
      }
      set(event, text);
    });
  }
}

/** Compares two ranges from their ends, where ids and subjects usually differ. */
function isRepeated(values: Uint8Array, first: number, second: number, bytes: number): boolean {
  for (let index = bytes - 1; index >= 0; index -= 1) {
    if (values[first + index] !== values[second + index]) {
      return false;
    }
  }
  return true;
}

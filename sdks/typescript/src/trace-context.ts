/** Adds a `traceparent` to the events of a write, and the same one to its retry. @internal */

import { Attribute } from './generated-abi.js';
import type { Packed } from './append.js';
import { columnCount } from './attributes.js';
import type { AppendKey } from './error-base.js';
import { Limit } from './index.js';

const MAX_REMEMBERED = 65_536;

/** All clients share this, because a retry may use a new one. */
const remembered = new Map<string, string>();

/** Inserts a member before the closing brace. Invalid JSON stays invalid. */
function extended(metadata: string, member: string): string {
  const object = metadata || '{}';
  const brace = object.lastIndexOf('}');
  // An escaped letter could spell the same name.
  if (brace < 0 || /"traceparent"|\\u00[67]/.test(metadata)) {
    return metadata;
  }
  const head = object.slice(0, brace);
  const result = head + (head.trimEnd().endsWith('{') ? '' : ',') + member + object.slice(brace);
  return result.length <= Limit.METADATA_BYTES ? result : metadata;
}

/** @internal */
export const countOf = (events: Packed): number =>
  events.lengths.length / (1 + columnCount(events.attributes));

/** Returns the index at which a column's lengths belong, and those lengths. */
function columnOf(events: Packed, attribute: Attribute): [number, Uint32Array] {
  const [count, bit] = [countOf(events), 1 << attribute];
  const first = (1 + columnCount(events.attributes & (bit - 1))) * count;
  const isAbsent = (events.attributes & bit) === 0;
  return [first, isAbsent ? new Uint32Array(count) : events.lengths.subarray(first, first + count)];
}

function withTraceparent(events: Packed, traceparent: string): Packed {
  const member = `"traceparent":"${traceparent}"`;
  const [, ids] = columnOf(events, Attribute.EventId);
  // Metadata is the last column.
  const [first, sizes] = columnOf(events, Attribute.Metadata);
  const start = sizes.reduce((rest, size) => rest - size, events.data.length);
  // In Latin-1, each byte is one character.
  const given = Buffer.from(events.data.subarray(start)).toString('latin1');
  let end = 0;
  const values = Array.from(sizes, (size, index) => {
    end += size;
    const metadata = given.slice(end - size, end);
    // An idempotent repeat of an event with an id must have identical content.
    return ids[index] === 0 ? extended(metadata, member) : metadata;
  });
  const column = Buffer.from(values.join(''), 'latin1');
  if (column.length === given.length || start + column.length > Limit.BATCH_BYTES) {
    return events;
  }
  const lengths = new Uint32Array(first + values.length);
  lengths.set(events.lengths);
  lengths.set(
    values.map((value) => value.length),
    first,
  );
  const data = Buffer.concat([events.data.subarray(0, start), column]);
  return { data, lengths, attributes: events.attributes | (1 << Attribute.Metadata) };
}

/** The trace context of one attempt of a write. @internal */
export class WriteContext {
  #bytes = 0;

  constructor(private traceparent: string | undefined) {}

  /** The batch's size is included because different databases issue the same keys. */
  #idOf(key: AppendKey): string {
    return `${key.producerId} ${key.sequence} ${this.#bytes}`;
  }

  /** Returns the events with this context; with a key, with that of the first attempt. */
  inject(events: Packed, key: AppendKey | undefined): Packed {
    this.#bytes = events.data.length;
    if (key !== undefined) {
      this.traceparent = remembered.get(this.#idOf(key));
    }
    return this.traceparent === undefined ? events : withTraceparent(events, this.traceparent);
  }

  /** Keeps the context for the retry of a write whose outcome is unknown. */
  remember(key: AppendKey): void {
    if (this.traceparent === undefined) {
      remembered.delete(this.#idOf(key));
    } else if (remembered.set(this.#idOf(key), this.traceparent).size > MAX_REMEMBERED) {
      const [oldest = ''] = remembered.keys();
      remembered.delete(oldest);
    }
  }
}

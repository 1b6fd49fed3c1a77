import { type Packed, listOf, pack } from './append.js';
import { columnCount } from './attributes.js';
import { Attribute } from './generated-abi.js';
import { Limit, LimitExceededError } from './generated.js';
import { type Buffer, room } from './platform.js';
import type { Data, NewEvent } from './types.js';

/** The property of each attribute, in the order of their columns. */
const PROPERTIES = [
  [Attribute.Type, 'type'],
  [Attribute.Subject, 'subject'],
  [Attribute.EventId, 'eventId'],
  [Attribute.Time, 'timeNs'],
  [Attribute.Metadata, 'metadataJson'],
] as const;

/**
 * Events that are checked and packed once, for any number of appends:
 *
 * ```ts
 * const batch = new Batch([{ data: '{}', type: 'policy.changed' }]);
 * await Promise.all(streams.map((stream) => client.append(stream, batch)));
 * ```
 *
 * A batch holds a copy of its events. For events that are appended only once, a list is faster.
 * {@link Client.transact} accepts a batch too, but packs its events again.
 */
export class Batch implements Iterable<NewEvent> {
  #memory = room(0);
  #packed: Packed = { data: this.#memory, lengths: new Uint32Array(0), attributes: 0 };

  /** Packs events like {@link Batch.refill}. */
  constructor(events: Iterable<Data | NewEvent> & object = []) {
    this.refill(events);
  }

  /** The number of events. */
  get length(): number {
    return this.#packed.lengths.length / (1 + columnCount(this.#packed.attributes));
  }

  /** @internal */
  get packed(): Packed {
    return this.#packed;
  }

  /**
   * Replaces the events, and reuses the memory. Pending appends are not affected. A malformed event
   * throws the same error as in a list and leaves the batch unchanged; the append checks sizes.
   */
  refill(events: Iterable<Data | NewEvent> & object): void {
    const list = listOf(events);
    // The list may be only the beginning of an iterable, which must not pass for all of it.
    if (list.length > Limit.BATCH_EVENTS) {
      throw new LimitExceededError(
        `a batch can have at most ${Limit.BATCH_EVENTS} events; split them into several batches`,
      );
    }
    const { data, lengths, attributes } = pack(list);
    if (data.length > this.#memory.length) {
      this.#memory = room(data.length);
    }
    this.#memory.set(data);
    // Replaced events may identify people, so nothing of them remains.
    this.#memory.fill(0, data.length, this.#packed.data.length);
    const own = this.#memory.subarray(0, data.length);
    this.#packed = { data: own, lengths: lengths.slice(), attributes };
  }

  /** Returns copies of the events, with bytes as `data`, `timeNs` and `metadataJson`. */
  [Symbol.iterator](): Iterator<NewEvent> {
    const { data, lengths, attributes } = this.#packed;
    const copy = room(data.length);
    copy.set(data);
    let index = 0;
    let end = 0;
    const next = (): Buffer => copy.subarray(end, (end += lengths[index++] ?? 0));
    const events = Array.from({ length: this.length }, () => ({ data: next() }));
    for (const [attribute, name] of PROPERTIES) {
      for (const event of attributes & (1 << attribute) ? events : []) {
        const value = next();
        if (value.length > 0) {
          Reflect.set(event, name, name === 'timeNs' ? timeIn(value) : value.toString());
        }
      }
    }
    return events.values();
  }
}

const timeIn = ({ buffer, byteOffset }: Uint8Array): bigint =>
  new DataView(buffer, byteOffset).getBigInt64(0, true);

/** Creates the event objects of a page. @internal */

import { type AttributeColumns, AttributeDecoder } from './attributes.js';
import { StreamEvent } from './events.js';
import { halvesOf } from './halves.js';
import { type OriginColumns, OriginDecoder } from './origins.js';
import { type Buffer, view } from './platform.js';

/** @internal */
export interface PageParts {
  readonly timestamps: BigUint64Array;
  readonly lengths: Uint32Array;
  readonly data: Buffer;
  readonly attributes: AttributeColumns | undefined;
  readonly origins: OriginColumns | undefined;
}

/** Converts the 32-bit halves of a time to milliseconds exactly, without a `bigint`. */
const millisecondsOf = (low: number, high: number): number =>
  // 2^32 ns are 4,294 ms and 967,296 ns.
  high * 4_294 + Math.floor((high * 967_296 + low) / 1_000_000);

const repeatsPrevious = (halves: Uint32Array, index: number): boolean =>
  index > 0 &&
  halves[2 * index] === halves[2 * index - 2] &&
  halves[2 * index + 1] === halves[2 * index - 1];

/**
 * Loops decode events as they need them. The garbage collector then frees them without first
 * copying a whole page of objects.
 *
 * @internal
 */
export class EventDecoder {
  /** The number of events that are not decoded yet. */
  remaining: number;
  private index = 0;
  private start: number;
  private timestampNs = 0n;
  private readonly memory: ArrayBuffer;
  private readonly times: Uint32Array;
  private readonly attributes: AttributeDecoder | undefined;
  private readonly origins: OriginDecoder | undefined;

  constructor(
    private readonly parts: PageParts,
    private readonly firstOffset: number,
  ) {
    this.remaining = parts.lengths.length;
    const data: Uint8Array = parts.data;
    this.memory = data.buffer as ArrayBuffer;
    this.start = parts.data.byteOffset;
    this.times = halvesOf(parts.timestamps);
    this.attributes = parts.attributes && new AttributeDecoder(parts.attributes, this.remaining);
    this.origins = parts.origins && new OriginDecoder(parts.origins);
  }

  /** Whether the last decoded event is the page's last one of its transaction or append. */
  get atTransactionEnd(): boolean {
    const commits = this.origins?.positions ?? this.times;
    return this.remaining === 0 || !repeatsPrevious(commits, this.index);
  }

  next(): StreamEvent {
    const { index, parts, times } = this;
    const length = parts.lengths[index] ?? 0;
    if (!repeatsPrevious(times, index)) {
      this.timestampNs = parts.timestamps[index] ?? 0n;
    }
    const event = new StreamEvent(
      this.firstOffset + index,
      view(this.memory, this.start, length),
      this.timestampNs,
      new Date(millisecondsOf(times[2 * index] ?? 0, times[2 * index + 1] ?? 0)),
    );
    this.attributes?.addTo(event, index);
    this.origins?.addTo(event, index);
    this.start += length;
    this.index += 1;
    this.remaining -= 1;
    return event;
  }

  /** Decodes up to `most` events. */
  take(most: number): StreamEvent[] {
    const events = new Array<StreamEvent>(Math.min(most, this.remaining));
    for (let index = 0; index < events.length; index += 1) {
      events[index] = this.next();
    }
    return events;
  }
}

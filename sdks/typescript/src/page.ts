import type { Attribute } from './generated-abi.js';
import { type AttributeColumns, columnCount, textsOf } from './attributes.js';
import { EventDecoder, type PageParts } from './event-decoder.js';
import type { StreamEvent } from './events.js';
import type { Offset, Position } from './ids.js';
import type { PackedPage } from './native.js';
import { type OriginColumns, SOURCE_TEXTS } from './origins.js';
import { type Buffer, view } from './platform.js';
import type { Answer } from './queue.js';

/**
 * Events that were read together, in order. Its columns need no copies; the event objects are
 * created on first access.
 */
export class Page implements Iterable<StreamEvent> {
  #events: StreamEvent[] | undefined;
  #attributes: AttributeColumns | undefined;
  #origins: OriginColumns | undefined;
  #resumeOffset: Offset | undefined;

  /** Created by the library. */
  constructor(
    /** The offset of the first event. */
    readonly firstOffset: Offset,
    /** The offset that the stream's next event would have had at the time of the read. */
    readonly streamEndOffset: Offset,
    /** The position that the page reflects. */
    readonly position: Position,
    /** The data of all events, concatenated. */
    readonly data: Buffer,
    /** The length of each event's data. */
    readonly lengths: Uint32Array,
    /** When each event was committed, in nanoseconds since the Unix epoch. */
    readonly timestampsNs: BigUint64Array,
  ) {}

  /** Gives a new page what its constructor does not take. @internal */
  static completed(page: Page, parts: PageParts, resumeOffset: Offset): Page {
    page.#attributes = parts.attributes;
    page.#origins = parts.origins;
    page.#resumeOffset = resumeOffset;
    return page;
  }

  /** @internal */
  decoder(): EventDecoder {
    const { data, lengths, timestampsNs: timestamps } = this;
    const parts = {
      data,
      lengths,
      timestamps,
      attributes: this.#attributes,
      origins: this.#origins,
    };
    return new EventDecoder(parts, this.firstOffset);
  }

  /** The values of a text attribute, if any event has it. @internal */
  texts(attribute: Attribute): ReturnType<typeof textsOf> {
    return this.#attributes && textsOf(this.#attributes, attribute, this.length);
  }

  /** The number of events. */
  get length(): number {
    return this.lengths.length;
  }

  /**
   * Where the next read continues: pass it as `fromOffset`, or as `beforeOffset` when reading
   * backwards. It also skips events that the filter has excluded.
   */
  get resumeOffset(): Offset {
    return this.#resumeOffset ?? this.firstOffset + this.length;
  }

  /**
   * The offset of each event of a filtered or backwards read. Otherwise it is undefined, and the
   * events follow the first without gaps.
   */
  get offsets(): BigUint64Array | undefined {
    return this.#origins?.offsets;
  }

  /** The events. */
  get events(): readonly StreamEvent[] {
    this.#events ??= this.toArray();
    return this.#events;
  }

  /** The events, in a new array. */
  toArray(): StreamEvent[] {
    // The memory of a borrowed page cannot even be viewed after its loop's body.
    return this.length === 0 ? [] : this.decoder().take(this.length);
  }

  /** Returns the events, for `JSON.stringify`. */
  toJSON(): readonly StreamEvent[] {
    return this.events;
  }

  /** Iterates over the events. */
  [Symbol.iterator](): Iterator<StreamEvent> {
    return this.events[Symbol.iterator]();
  }
}

/** @internal */
export type PageMemory = PackedPage['bytes'];

/** Creates views of consecutive parts, none of which spans two buffers. */
class PartReader {
  #index = 0;
  #memory!: ArrayBuffer;
  #start = 0;
  #end = 0;

  constructor(private readonly buffers: readonly Uint8Array[]) {
    this.#nextBuffer();
  }

  /** Reads `buffer` only once, because its getter is a call into the engine. */
  #nextBuffer(): void {
    const { buffer, byteOffset, length } = this.buffers[this.#index++] as Uint8Array<ArrayBuffer>;
    this.#memory = buffer;
    this.#start = byteOffset;
    this.#end = byteOffset + length;
  }

  /** Selects the memory of the next part, and returns the part's offset in it. */
  #advance(bytes: number): number {
    if (bytes > 0 && this.#start === this.#end) {
      this.#nextBuffer();
    }
    const start = this.#start;
    this.#start += bytes;
    return start;
  }

  wide(length: number): BigUint64Array {
    const start = this.#advance(8 * length);
    return new BigUint64Array(this.#memory, start, length);
  }

  narrow(length: number): Uint32Array {
    const start = this.#advance(4 * length);
    return new Uint32Array(this.#memory, start, length);
  }

  bytes(length: number): Buffer {
    const start = this.#advance(length);
    return view(this.#memory, start, length);
  }
}

/** @internal */
export const buffersOf = (memory: PageMemory): readonly Uint8Array[] =>
  ArrayBuffer.isView(memory) ? [memory] : memory;

/** Returns views of a page's parts; `sources` is the number of its events' sources. @internal */
export function partsOf(page: PackedPage, sources = 0): PageParts {
  const { count, attributes, dataBytes } = page;
  const next = new PartReader(buffersOf(page.bytes));
  const timestamps = next.wide(count);
  const places =
    sources === 0
      ? undefined
      : { offsets: next.wide(count), positions: next.wide(count), streamIds: next.wide(sources) };
  const lengths = next.narrow(count);
  const ends = attributes === 0 ? undefined : next.narrow(count * columnCount(attributes));
  let origins: OriginColumns | undefined;
  if (places !== undefined) {
    const { offsets, positions, streamIds } = places;
    const indexes = next.narrow(count);
    const textEnds = next.narrow(SOURCE_TEXTS * sources);
    const text = next.bytes(textEnds.at(-1) ?? 0);
    origins = { offsets, positions, streamIds, sources: indexes, textEnds, text };
  }
  const data = next.bytes(dataBytes);
  const columns = ends && { attributes, ends, values: next.bytes(ends.at(-1) ?? 0) };
  return { timestamps, lengths, data, attributes: columns, origins };
}

/** Creates a page from a response. @internal */
export function pageOf(answer: Pick<Answer, 'number' | 'payload'>): Page {
  const packed = {
    count: answer.number(0),
    attributes: answer.number(4),
    dataBytes: answer.number(5),
    bytes: answer.payload as PageMemory,
  };
  const parts = partsOf(packed, answer.number(7));
  const first = answer.number(1);
  const end = answer.number(2);
  const position = answer.number(3);
  const page = new Page(first, end, position, parts.data, parts.lengths, parts.timestamps);
  return Page.completed(page, parts, answer.number(6));
}

import { AttributeColumns, columnCount } from './attributes.js';
import type { PackedPage } from './native.js';
import { type Buffer, view } from './platform.js';
import type { Answer } from './queue.js';
import { NS_IN_MS, formatTime } from './times.js';
import type { EventAttributes } from './types.js';

/**
 * An event's number within its stream, counted from 0 without gaps. It is a `number`, which is
 * exact up to 2^53: at a million events a second, that takes 285 years. Arguments can be `bigint`
 * too.
 */
export type Offset = number;

/** A point in the database's history: an opaque number that only grows. */
export type Position = number;

/**
 * Converts the 32-bit halves of a time to milliseconds: exactly, and without a `bigint` for each
 * event.
 */
const millisecondsOf = (low: number, high: number): number =>
  // 2^32 ns are 4,294 ms and 967,296 ns.
  high * 4_294 + Math.floor((high * 967_296 + low) / 1_000_000);

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** An event as JSON, like a line of `kimberlite export`. */
export interface EventJson {
  /** Its offset in the stream. */
  offset: Offset;
  /** When it was committed, with nanoseconds. */
  timestamp: string;
  /** Its text. */
  data?: string;
  /** Its bytes in Base64, if they are not UTF-8. */
  data_base64?: string;
  /** What has happened. */
  type?: string;
  /** Whom or what it is about. */
  subject?: string;
  /** The writer's id for it. */
  event_id?: string;
  /** When it happened, with nanoseconds. */
  time?: string;
  /** The text of its metadata. */
  metadata?: string;
}

/** One event of a stream. It has a property only for those attributes that it was given. */
export class StreamEvent implements EventAttributes {
  /** What has happened, such as `visit.created`. */
  declare readonly type?: string | undefined;
  /** Whom or what it is about, such as `patient/7`. */
  declare readonly subject?: string | undefined;
  /** The writer's id for it. */
  declare readonly eventId?: string | undefined;
  /** When it happened, with milliseconds; `timestamp` is when it was committed. */
  declare readonly time?: Date | undefined;
  /** When it happened, in nanoseconds since the Unix epoch; negative before 1970. */
  declare readonly timeNs?: bigint | undefined;
  /** Its metadata, which is parsed on first access; `JSON.parse` rounds integers beyond 2^53. */
  declare readonly metadata?: Readonly<Record<string, unknown>> | undefined;
  /** The text of its metadata, exactly as it is stored. */
  declare readonly metadataJson?: string | undefined;

  /** Created by the library. */
  constructor(
    /** Its offset in the stream. */
    readonly offset: Offset,
    /**
     * Its bytes; `toString()` and templates convert them to text. They share memory with their
     * page.
     */
    readonly data: Buffer,
    /** When it was committed, in nanoseconds since the Unix epoch. */
    readonly timestampNs: bigint,
    /** When it was committed, with milliseconds. */
    readonly timestamp: Date = new Date(Number(timestampNs / NS_IN_MS)),
  ) {}

  /** Returns the event as `JSON.stringify` writes it. */
  toJSON(): EventJson {
    const json: EventJson = { offset: this.offset, timestamp: formatTime(this.timestampNs) };
    try {
      json.data = decoder.decode(this.data);
    } catch {
      json.data_base64 = this.data.toString('base64');
    }
    const { type, subject, eventId, timeNs, metadataJson } = this;
    if (type !== undefined) {
      json.type = type;
    }
    if (subject !== undefined) {
      json.subject = subject;
    }
    if (eventId !== undefined) {
      json.event_id = eventId;
    }
    if (timeNs !== undefined) {
      json.time = formatTime(timeNs);
    }
    if (metadataJson !== undefined) {
      json.metadata = metadataJson;
    }
    return json;
  }
}

/**
 * Events that were read together, in order. Its columns need no copies; the event objects are
 * created on first access.
 */
export class Page implements Iterable<StreamEvent> {
  #events: StreamEvent[] | undefined;
  #attributes: AttributeColumns | undefined;

  /** Created by the library. */
  constructor(
    /** The offset of the first event. */
    readonly firstOffset: Offset,
    /** The stream's next offset at the time of the read. */
    readonly endOffset: Offset,
    /** The position that the page reflects; 0 for a page of a subscription. */
    readonly position: Position,
    /** The data of all events, concatenated. */
    readonly data: Buffer,
    /** The length of each event's data. */
    readonly lengths: Uint32Array,
    /** When each event was committed, in nanoseconds since the Unix epoch. */
    readonly timestampsNs: BigUint64Array,
  ) {}

  /** Gives a new page the attributes of its events. @internal */
  static withAttributes(page: Page, attributes: AttributeColumns | undefined): Page {
    page.#attributes = attributes;
    return page;
  }

  /** The number of events. */
  get length(): number {
    return this.lengths.length;
  }

  /** The offset after the last event, where the next read continues. */
  get nextOffset(): Offset {
    return this.firstOffset + this.length;
  }

  /** The events. */
  get events(): readonly StreamEvent[] {
    this.#events ??= this.toArray();
    return this.#events;
  }

  /** The events, in a new array. */
  toArray(): StreamEvent[] {
    const { data, firstOffset, lengths, timestampsNs } = this;
    const halves = new Uint32Array(
      timestampsNs.buffer,
      timestampsNs.byteOffset,
      2 * lengths.length,
    );
    const events = new Array<StreamEvent>(lengths.length);
    let start = 0;
    for (let index = 0; index < events.length; index += 1) {
      const end = start + (lengths[index] ?? 0);
      const milliseconds = millisecondsOf(halves[2 * index] ?? 0, halves[2 * index + 1] ?? 0);
      events[index] = new StreamEvent(
        firstOffset + index,
        data.subarray(start, end),
        timestampsNs[index] ?? 0n,
        new Date(milliseconds),
      );
      start = end;
    }
    this.#attributes?.addTo(events);
    return events;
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
interface PageParts {
  readonly timestamps: BigUint64Array;
  readonly lengths: Uint32Array;
  readonly data: Buffer;
  readonly attributes: AttributeColumns | undefined;
}

/** Returns views of a page's parts. @internal */
export function partsOf({ count, attributes, dataBytes, bytes }: PackedPage): PageParts {
  const { buffer, byteOffset, byteLength } = bytes as Uint8Array<ArrayBuffer>;
  const timestamps = new BigUint64Array(buffer, byteOffset, count);
  const lengths = new Uint32Array(buffer, byteOffset + timestamps.byteLength, count);
  const endsStart = byteOffset + timestamps.byteLength + lengths.byteLength;
  if (attributes === 0) {
    return { timestamps, lengths, data: view(buffer, endsStart, dataBytes), attributes: undefined };
  }
  const ends = new Uint32Array(buffer, endsStart, count * columnCount(attributes));
  const data = view(buffer, endsStart + ends.byteLength, dataBytes);
  const valuesStart = endsStart + ends.byteLength + dataBytes;
  const values = view(buffer, valuesStart, byteOffset + byteLength - valuesStart);
  return { timestamps, lengths, data, attributes: new AttributeColumns(attributes, ends, values) };
}

/** Creates a page from a response. @internal */
export function pageOf(answer: Answer): Page {
  const { timestamps, lengths, data, attributes } = partsOf({
    count: answer.number(0),
    attributes: answer.number(4),
    dataBytes: answer.number(5),
    bytes: answer.payload as Uint8Array,
  });
  const [first, end, position] = [answer.number(1), answer.number(2), answer.number(3)];
  return Page.withAttributes(new Page(first, end, position, data, lengths, timestamps), attributes);
}

/** Creates a page, or returns undefined if the response has none. @internal */
export function somePageOf(answer: Answer): Page | undefined {
  return answer.payload === undefined ? undefined : pageOf(answer);
}

/**
 * Takes back the memory of a page, to reuse it for another one. The page and its events are empty
 * afterwards. Returns undefined if the caller has transferred the memory.
 *
 * @internal
 */
export function memoryOf(page: Page): ArrayBuffer | undefined {
  const memory = page.data.buffer as ArrayBuffer & { transfer?: () => ArrayBuffer };
  if (memory.byteLength === 0) {
    return undefined;
  }
  // Node 18 and 20 only have structuredClone.
  return memory.transfer?.() ?? structuredClone(memory, { transfer: [memory] });
}

import { AttributeColumns, columnCount } from './attributes.js';
import type { PackedPage } from './native.js';
import { type OriginColumns, SOURCE_TEXTS, addOrigins } from './origins.js';
import { type Buffer, view } from './platform.js';
import type { Answer } from './queue.js';
import { NS_IN_MS, formatTime } from './times.js';
import type { EventAttributes, Place, StreamId } from './types.js';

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
  /** Its stream's name. Only a {@link FollowedEvent} has this and the following members. */
  stream?: string;
  /** The position of its append. */
  position?: Position;
  /** The principal who wrote it. */
  written_by?: string;
  /** The person for whom it was written. */
  acting_for?: string;
  /** Why it was written. */
  purpose?: string;
}

/** An event of a filter, a follower or a named reader, which knows where it is. */
export interface FollowedEvent extends StreamEvent {
  /** Its stream. */
  readonly streamId: StreamId;
  /** Its stream's name. */
  readonly stream: string;
  /** The position of its append. */
  readonly position: Position;
  /** The place right after it, from which {@link Client.follow} can continue. */
  readonly nextPlace: Place;
}

/**
 * One event of a stream. It has a property only for those attributes that it was given, and for its
 * stream, position and writer only if it is a {@link FollowedEvent}.
 */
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
  /** Its stream. */
  declare readonly streamId?: StreamId | undefined;
  /** Its stream's name. */
  declare readonly stream?: string | undefined;
  /** The position of its append. */
  declare readonly position?: Position | undefined;
  /** The place right after it. */
  declare readonly nextPlace?: Place | undefined;
  /** The principal of the token that wrote it, if the database has recorded that. */
  declare readonly writtenBy?: string | undefined;
  /** The person for whom it was written, as the writer claims; see {@link Client.actingFor}. */
  declare readonly actingFor?: string | undefined;
  /** Why it was written, as the writer claims. */
  declare readonly purpose?: string | undefined;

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
    if (this.stream === undefined) {
      return json;
    }
    const { stream, position, writtenBy, actingFor, purpose } = this;
    const origin = { stream, position, written_by: writtenBy, acting_for: actingFor, purpose };
    const known = Object.entries(origin).filter(([, value]) => value !== undefined);
    return { ...json, ...Object.fromEntries(known) };
  }
}

/**
 * Events that were read together, in order. Its columns need no copies; the event objects are
 * created on first access.
 */
export class Page implements Iterable<StreamEvent> {
  #events: StreamEvent[] | undefined;
  #attributes: AttributeColumns | undefined;
  #origins: OriginColumns | undefined;
  #nextOffset: Offset | undefined;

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

  /** Gives a new page what its constructor does not take. @internal */
  static completed(page: Page, parts: PageParts, nextOffset: Offset): Page {
    page.#attributes = parts.attributes;
    page.#origins = parts.origins;
    page.#nextOffset = nextOffset;
    return page;
  }

  /** The number of events. */
  get length(): number {
    return this.lengths.length;
  }

  /**
   * Where the next read continues: after the last event, and after those behind it that a filter
   * has left out.
   */
  get nextOffset(): Offset {
    return this.#nextOffset ?? this.firstOffset + this.length;
  }

  /**
   * The offset of each event that has passed a filter. Without a filter it is undefined, and the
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
    const { data, firstOffset, lengths, timestampsNs } = this;
    // The memory of a borrowed page cannot even be viewed after its loop's body.
    if (lengths.length === 0) {
      return [];
    }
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
    if (this.#origins !== undefined) {
      addOrigins(events, this.#origins);
    }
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
  readonly origins: OriginColumns | undefined;
}

/** Returns views of a page's parts; `sources` is the number of its events' sources. @internal */
export function partsOf(page: PackedPage, sources = 0): PageParts {
  const { count, attributes, dataBytes } = page;
  const { buffer, byteOffset, byteLength } = page.bytes as Uint8Array<ArrayBuffer>;
  let at = byteOffset;
  const taken = <T extends ArrayBufferView>(part: T): T => {
    at += part.byteLength;
    return part;
  };
  const wide = (length: number): BigUint64Array => taken(new BigUint64Array(buffer, at, length));
  const narrow = (length: number): Uint32Array => taken(new Uint32Array(buffer, at, length));
  const bytes = (length: number): Buffer => taken(view(buffer, at, length));

  const timestamps = wide(count);
  const places =
    sources === 0
      ? undefined
      : { offsets: wide(count), positions: wide(count), streamIds: wide(sources) };
  const lengths = narrow(count);
  const ends = attributes === 0 ? undefined : narrow(count * columnCount(attributes));
  let origins: OriginColumns | undefined;
  if (places !== undefined) {
    const numbers = { sources: narrow(count), textEnds: narrow(SOURCE_TEXTS * sources) };
    origins = { ...places, ...numbers, text: bytes(numbers.textEnds.at(-1) ?? 0) };
  }
  const data = bytes(dataBytes);
  const rest = byteOffset + byteLength - at;
  const columns = ends && new AttributeColumns(attributes, ends, bytes(rest));
  return { timestamps, lengths, data, attributes: columns, origins };
}

/** Creates a page from a response. @internal */
export function pageOf(answer: Answer): Page {
  const packed = {
    count: answer.number(0),
    attributes: answer.number(4),
    dataBytes: answer.number(5),
    bytes: answer.payload as Uint8Array,
  };
  const parts = partsOf(packed, answer.number(7));
  const [first, end, position] = [answer.number(1), answer.number(2), answer.number(3)];
  const page = new Page(first, end, position, parts.data, parts.lengths, parts.timestamps);
  return Page.completed(page, parts, answer.number(6));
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

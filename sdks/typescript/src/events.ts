import { TextDecoder } from './builtins.js';
import type { Offset, Position, StreamId } from './ids.js';
import type { Buffer } from './platform.js';
import { NS_IN_MS, formatTime } from './times.js';
import type { EventAttributes, Place } from './types.js';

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
  /**
   * Whether it is the last event that its subscription delivers of a transaction or append. It is
   * undefined for the events of a read.
   */
  declare readonly endsTransaction?: boolean | undefined;
  /**
   * Its stream id, offset and commit time, separated by hyphens. No other event has this identity,
   * even after a restore. It is undefined without `streamId`, and not copied by spreading or JSON.
   */
  declare readonly identity?: string | undefined;

  static {
    // A declared accessor would be a required member of every object that is typed as an event.
    Object.defineProperty(this.prototype, 'identity', {
      get(this: StreamEvent): string | undefined {
        const { streamId, offset, timestampNs } = this;
        return streamId === undefined ? undefined : `${streamId}-${offset}-${timestampNs}`;
      },
    });
  }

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

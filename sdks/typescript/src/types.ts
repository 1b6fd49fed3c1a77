import type { AppendKey } from './error-base.js';
import type { DataClass, SubscriptionState } from './generated.js';
import type { Offset, Position, StreamId } from './ids.js';
import type { Buffer } from './platform.js';

/** The data of an event to append; a string is encoded as UTF-8. */
export type Data = Uint8Array | string;

/** What an event may have beside its data. An attribute that it lacks is undefined. */
export interface EventAttributes {
  /** What has happened, such as `visit.created`. */
  readonly type?: string | undefined;
  /** Whom or what it is about: a pseudonym such as `patient/7`, never a name. */
  readonly subject?: string | undefined;
  /** The writer's id for it. Idempotent appends recognize a repeat by it. */
  readonly eventId?: string | undefined;
  /** When it happened, with milliseconds. */
  readonly time?: Date | undefined;
  /** When it happened, in nanoseconds since the Unix epoch; negative before 1970. */
  readonly timeNs?: bigint | undefined;
  /** A JSON object, for trace context, correlation and the content type. */
  readonly metadata?: Readonly<Record<string, unknown>> | undefined;
  /** The text of its metadata, exactly as it is stored. */
  readonly metadataJson?: string | undefined;
}

/**
 * An event with attributes, to be appended:
 *
 * ```ts
 * await client.append(visits, [{ data: '{"room": 7}', type: 'visit.created', time: new Date() }]);
 * ```
 *
 * An empty string counts as absent, and an unknown property is refused. An event that was read can
 * be appended as it is: `time` may come with `timeNs`, and `metadata` with `metadataJson`, if they
 * agree. The exact one is then stored.
 */
export interface NewEvent extends Omit<EventAttributes, 'metadata'> {
  /** Its data. */
  readonly data: Data;
  /** A plain object, which is stored as `JSON.stringify` writes it. */
  readonly metadata?: object | undefined;
}

/** An event that is about to be written. It is a copy, with one property for each attribute. */
export interface PendingEvent {
  /** Its bytes. */
  data: Buffer;
  /** What has happened. */
  type?: string;
  /** Whom or what it is about. */
  subject?: string;
  /** The writer's id for it. */
  eventId?: string;
  /** When it happened, in nanoseconds since the Unix epoch. */
  timeNs?: bigint;
  /** Its metadata. A value that a `number` would round is a `JSON.rawJSON` object. */
  metadata?: Record<string, unknown>;
}

/**
 * Receives an event, and its stream's id or name as the call gave it. It returns the event to
 * write, or throws to reject the whole write. It must not be async. It may run more than once for
 * an event, and must then return the same result.
 */
export type BeforeWrite = (event: PendingEvent, stream: StreamId | string) => NewEvent;

/** A {@link NewEvent} that {@link fromCloudEvents} has parsed. */
export interface ParsedEvent extends EventAttributes {
  /** Its bytes. */
  readonly data: Buffer;
}

/**
 * A value in a query's result. An integer is a `number` if that is exact (up to 2^53), otherwise a
 * `bigint`, so that no digit is ever lost.
 */
export type Value = null | boolean | number | bigint | string | Buffer;

/**
 * A parameter of a statement. A whole number becomes an SQL integer, any other number a real; a
 * `Date` compares with the column `timestamp`; typed arrays and buffers become their bytes.
 */
export type Param =
  null | boolean | number | bigint | string | Date | ArrayBuffer | ArrayBufferView;

/** All parameters of a statement: an array for `?`, or an object for `:name`, `@name`, `$name`. */
export type Params = readonly Param[] | Readonly<Record<string, Param>>;

/** A row whose columns the compiler does not know; to type them, pass your own type to `query`. */
export type Row = Record<string, Value>;

/** The options of every call. */
export interface CallOptions {
  /** The call's deadline in milliseconds; by default the client's `timeoutMs`. */
  timeoutMs?: number | undefined;
  /** Cancels the call, in the library too. It then fails with {@link CancelledError}. */
  signal?: AbortSignal | undefined;
}

/** The options of calls that read. */
export interface ConsistencyOptions extends CallOptions {
  /** Waits until the result reflects at least this position, which another call returned. */
  minPosition?: Position | bigint | undefined;
  /** Allows older data, from a member of a cluster that lags behind. */
  stale?: boolean | undefined;
}

/** The options of {@link Client.createStream}. */
export interface CreateStreamOptions extends CallOptions {
  /**
   * Checks the case of an existing stream's name on a server of 0.1.1 too. Later databases always
   * reject another case with {@link StreamExistsError}.
   */
  exactName?: boolean | undefined;
}

/** Requires that a stream has no event of a subject at or after an offset. */
export interface SubjectCondition<Stream extends StreamId | string = StreamId> {
  /** The subject, such as `account/7`. */
  readonly subject: string;
  /**
   * The `resumeOffset` of the forward read that the decision was based on, or the `streamEndOffset`
   * of a backwards read of the newest events; 0 requires that there is no such event at all.
   */
  readonly sinceOffset: Offset | bigint;
  /** The stream's id or name: required in a transaction, and by default an append's own. */
  readonly streamId?: Stream | undefined;
}

/** The options of appends and transactions. */
export interface WriteOptions<Stream extends StreamId | string = StreamId> extends CallOptions {
  /**
   * The `appendKey` of an error, or a key with a producer from {@link Client.openProducer}. A retry
   * with the same key and events returns the first result, or appends them now, but never twice.
   */
  key?: AppendKey | undefined;
  // generated: typescript_fields(append_options)
  /**
   * Deduplicates the write by event id, which every event must have. A repeat returns the first
   * result, even in another process. The same id with other content fails with {@link
   * EventIdConflictError}.
   */
  idempotent?: boolean | undefined;
  /**
   * Adds this W3C trace context to the metadata of each event that has none.
   */
  traceparent?: string | undefined;
  /**
   * Fails the write with {@link RemovedError} if events that it was derived from were erased after
   * this position. In a stream with subject conditions, only those subjects count, and each
   * condition must start directly after the last event that was read, or at 0 without any.
   */
  historyPosition?: number | bigint | undefined;
  /**
   * Names streams whose id is 0. It has a line for each part of a transaction, then for each
   * subject condition. Each line ends with a line feed, and is either empty or an equals sign and a
   * name. @internal
   */
  streamNames?: string | undefined;
  // /generated
  /** Throws {@link OffsetMismatchError} unless all of these hold. */
  conditions?: readonly SubjectCondition<Stream>[] | undefined;
  /** Has no effect, because every result has `repeated`. The guides of 0.1.1 pass it. */
  reportRepeat?: boolean | undefined;
}

/** The options of {@link Client.append}. */
export interface AppendOptions<
  Stream extends StreamId | string = StreamId,
> extends WriteOptions<Stream> {
  // generated: typescript_fields(append_options, single_stream=true)
  /**
   * Creates the stream with this data class if it does not exist, and fails with {@link
   * StreamExistsError} if it has another class. Only for appends by stream name.
   */
  createStream?: DataClass | undefined;
  /**
   * Fails the append with {@link RemovedError} if any of the stream's events were erased after this
   * position. Pass that of the first page from which the new events are derived.
   */
  readPosition?: number | bigint | undefined;
  /**
   * Makes the append `idempotent`, and gives its events ids that consist of this one and their
   * index. They must have no ids of their own.
   */
  requestId?: string | undefined;
  /**
   * Only for an aggregate's step: loads from the newest event of this type. @internal
   */
  summaryType?: string | undefined;
  // /generated
  /**
   * Appends only if this is the stream's next offset. Otherwise the call fails with
   * {@link OffsetMismatchError}, whose `value` is the actual next offset.
   */
  expectedOffset?: Offset | bigint | undefined;
}

/**
 * One append of {@link Client.transact}.
 *
 * @typeParam Stream An id by default, or `string` for a name, as in the other types of writes.
 */
export interface StreamAppend<Stream extends StreamId | string = StreamId> {
  /** The stream's id or name; each stream has at most one append. */
  readonly streamId: Stream;
  /** At least one event. */
  readonly events: Iterable<Data | NewEvent> & object;
  /** The next offset that the stream must have; by default any. */
  readonly expectedOffset?: Offset | bigint | undefined;
}

/** A stream that must not have changed for {@link Client.transact} to append. */
export interface StreamCondition<Stream extends StreamId | string = StreamId> {
  /** The stream's id or name. */
  readonly streamId: Stream;
  /** The next offset that it must have. */
  readonly expectedOffset: Offset | bigint;
}

/** The options of {@link Client.transact}. */
export interface TransactOptions<
  Stream extends StreamId | string = StreamId,
> extends WriteOptions<Stream> {
  /** Conditions on streams to which the transaction does not append. */
  unchanged?: readonly StreamCondition<Stream>[] | undefined;
}

/** The options of {@link Client.actingFor}. */
export interface ActingOptions {
  /** Why the person accesses the data, such as `treatment`. */
  purpose?: string | undefined;
}

/**
 * Selects events; they must pass each test that is given. A test may be omitted, but must not be
 * empty or `undefined`. The events that pass have gaps between their offsets, and each is a
 * {@link FollowedEvent}.
 */
export interface EventFilter {
  /** Only events with one of these types. */
  types?: readonly string[];
  /** Only events about one of these subjects. */
  subjects?: readonly string[];
}

/** Selects streams, and events in them. */
export interface StreamFilter extends EventFilter {
  /** Only streams whose names begin so, whatever the case of ASCII letters. */
  prefix?: string;
  /** Only streams of one of these classes. */
  dataClasses?: readonly DataClass[];
}

/**
 * A point in the order of a tenant's events, which is by position, stream id and offset. The events
 * from it on come next. It can be stored as JSON.
 */
export interface Place {
  /** A position. */
  readonly position: Position;
  /** A stream within that position; 0 comes before all. */
  readonly streamId: StreamId;
  /** An offset of that stream. */
  readonly offset: Offset;
}

/** The options of every kind of subscription. */
export interface StateOptions extends CallOptions {
  /**
   * Called when the subscription catches up, falls behind or is disconnected. It runs inside the
   * consuming call or loop, which awaits its result and receives any error that it throws.
   */
  onState?: ((state: SubscriptionState) => unknown) | undefined;
  // generated: typescript_fields(subscribe_options)
  /**
   * Skips expired events instead of failing with {@link RemovedError}.
   */
  skipExpired?: boolean | undefined;
  /**
   * Gives the commit time of the last event that the application processed. Subscribing fails with
   * {@link OffsetOutOfRangeError} if the database no longer has that history. In nanoseconds since
   * the Unix epoch; 0 means unset.
   */
  lastTimestampNs?: bigint | undefined;
  /**
   * Starts after the existing events, in place of an offset or a place. An existing named reader or
   * group resumes as usual.
   */
  fromNow?: boolean | undefined;
  /**
   * Ends a subscription to all streams after the events that exist when it is opened. Loops over it
   * then end normally.
   */
  untilNow?: boolean | undefined;
  /**
   * Ends it after the events of this position instead, with or without `untilNow`; 0 means unset. A
   * future position is {@link OffsetOutOfRangeError}.
   */
  untilPosition?: number | bigint | undefined;
  /**
   * Also delivers a removal notice, in order with the events, whenever events of the selected
   * streams are erased or expire.
   */
  removalNotices?: boolean | undefined;
  /**
   * Lets a named reader or group continue without the passed events of streams or types that its
   * filter or grants did not include then. By default, it fails with {@link OffsetOutOfRangeError}.
   */
  acceptGap?: boolean | undefined;
  // /generated
}

/** The options of {@link Client.follow}. */
export interface FollowOptions extends StreamFilter, StateOptions {
  /**
   * A position whose events come first, a place, or `'now'` for new events only; by default the
   * start.
   */
  from?: Position | bigint | Place | 'now' | undefined;
}

/** The options of {@link Client.reader}. */
export interface ReaderOptions extends StreamFilter, StateOptions {
  /** Where a reader begins that has no place yet: a position, or `'now'`; by default the start. */
  from?: Position | bigint | 'now' | undefined;
}

/** The options of every read. */
export interface RangeOptions extends ConsistencyOptions, EventFilter {
  /** The offset of the first event; 0 by default. Not allowed with `backwards`. */
  fromOffset?: Offset | bigint | undefined;
  // generated: typescript_fields(read_options)
  /**
   * Returns the newest events first, each with its origin.
   */
  backwards?: boolean | undefined;
  /**
   * Sets the exclusive upper bound of a read with `backwards`; by default the end of the stream.
   */
  beforeOffset?: Offset | bigint | undefined;
  /**
   * Skips expired events instead of failing with {@link RemovedError}.
   */
  skipExpired?: boolean | undefined;
  /**
   * Gives the commit time of the last event that the application has read from the stream. The read
   * fails with {@link OffsetOutOfRangeError} if the stream was recreated or restored, and no longer
   * has that event. In nanoseconds since the Unix epoch; 0 means unset.
   */
  lastTimestampNs?: bigint | undefined;
  /**
   * Omits the events after this position. Removed events stay removed. It also takes a `Date`.
   */
  asOf?: number | bigint | Date | undefined;
  /**
   * Fails with {@link RemovedError} if an erasure took some events of the subjects and left others;
   * a forward read checks only those from its start on. Without subjects, a forward read fails if
   * earlier events were erased after its first one was appended, and a backward read if any event
   * before its start was removed.
   */
  wholeHistory?: boolean | undefined;
  /**
   * Fails a forward read with {@link RemovedError} if events before its start were removed after
   * this position. With subjects, only their erasures count, and the read must start directly after
   * the last event that was read.
   */
  historyPosition?: number | bigint | undefined;
  /**
   * Omits the events that were committed after this time. It cannot be combined with `asOf`. In
   * nanoseconds since the Unix epoch.
   */
  asOfTimeNs?: bigint | undefined;
  // /generated
  /**
   * The approximate size limit of a page in bytes, but at least one event is read; by default the
   * limit of the database.
   */
  maxBytes?: number | undefined;
  /**
   * Returns views of the library's memory instead of a copy. They stay valid while anything refers
   * to them, even after `disconnect`, but cannot be transferred to another thread. Small pages are
   * still copied, and so are all pages in Electron and `@kimberlite/wasm`.
   */
  zeroCopy?: boolean | undefined;
}

/** The options of {@link Client.read}. */
export interface ReadOptions extends RangeOptions {
  /** The maximum number of events; 1,000 by default. */
  maxEvents?: number | undefined;
}

/** The options of {@link Client.events}. */
export interface IterationOptions extends RangeOptions {
  /** The number of events to read at a time; 10,000 by default. */
  pageEvents?: number | undefined;
}

/** The options of {@link Client.pages}. */
export interface PageOptions extends IterationOptions {
  /**
   * Releases each page after the loop's body instead of waiting for the garbage collector, which is
   * faster. The page and its events are then empty, so copy what you want to keep, and await any
   * I/O that uses them. The attributes of events are copies already.
   */
  borrow?: boolean | undefined;
}

/** The options of {@link Client.subscribe}. */
export interface SubscribeOptions extends StateOptions, EventFilter {
  /** The offset of the first event; 0 by default. */
  fromOffset?: Offset | bigint | undefined;
}

/** The options of {@link Client.query}. */
export interface QueryOptions extends ConsistencyOptions {
  /** Returns every integer as a `bigint`, not only those that a `number` cannot hold exactly. */
  readBigInts?: boolean | undefined;
}

/** A position that another call returned. */
export interface PastPosition {
  /** The position. */
  position: Position | bigint;
  /** Cannot be combined with a position. */
  timestamp?: never;
  /** Cannot be combined with a position. */
  timestampNs?: never;
}

/** A time with millisecond precision. */
export interface PastDate {
  /**
   * The time, up to the end of its millisecond, so that a query at an event's own time includes the
   * event.
   */
  timestamp: Date;
  /** Cannot be combined with a time. */
  position?: never;
  /** Cannot be combined with a time. */
  timestampNs?: never;
}

/** A time with nanosecond precision. */
export interface PastTimestamp {
  /** Nanoseconds since the Unix epoch. */
  timestampNs: bigint;
  /** Cannot be combined with a time. */
  position?: never;
  /** Cannot be combined with a time. */
  timestamp?: never;
}

/** A moment in the past: a position that another call returned, or a time. */
export type Moment = PastPosition | PastDate | PastTimestamp;

/** The result of an append. */
export interface AppendResult {
  /** The offset of the first event; the others follow without gaps. */
  readonly firstOffset: Offset;
  /** The number of events appended. */
  readonly count: number;
  /** When they were committed, in nanoseconds since the Unix epoch. */
  readonly timestampNs: bigint;
  /** The position of the append. */
  readonly position: Position;
  /**
   * Whether an idempotent append found its events already stored; undefined if the server
   * did not report it.
   */
  readonly repeated?: boolean | undefined;
}

/** The result of a transaction. */
export interface TransactResult {
  /** For each append, the offset of its first event. */
  readonly firstOffsets: readonly Offset[];
  /** When it was committed, in nanoseconds since the Unix epoch. */
  readonly timestampNs: bigint;
  /** Its position, which no other events have. */
  readonly position: Position;
  /**
   * Whether an idempotent transaction found its events already stored; undefined if the server
   * did not report it.
   */
  readonly repeated?: boolean | undefined;
}

/** Information about a named reader. */
export interface ReaderInfo {
  /** Its name. */
  readonly name: string;
  /** The principal to whom it belongs. */
  readonly principal: string;
  /** Where it continues. */
  readonly place: Place;
  /** Whether it has an owner whose lease lasts. */
  readonly isActive: boolean;
  /** The events from its place on in the streams that it follows, of any type and subject. */
  readonly lagEvents: number;
  /** How long ago the first of them was committed, in milliseconds; 0 if there is none. */
  readonly lagMs: number;
}

/** Information about a stream. */
export interface StreamInfo {
  /** Its id. */
  readonly streamId: StreamId;
  /** Its name. */
  readonly name: string;
  /** The class of its data. */
  readonly dataClass: DataClass;
  /** The offset of the next event: the number of events, including expired ones. */
  readonly nextOffset: Offset;
  /** When it was created, in nanoseconds since the Unix epoch. */
  readonly createdNs: bigint;
  /** When its newest event was committed; 0 if it has no events. */
  readonly lastTimestampNs: bigint;
  /** The size of its event data, in bytes. */
  readonly dataBytes: number;
  /** The last hash of its chain: 32 bytes. */
  readonly head: Buffer;
}

/** The result of verifying a stream's hash chain. */
export interface Verification {
  /** Whether every block matches the chain. */
  readonly valid: boolean;
  /** The number of events verified. */
  readonly count: number;
  /** The first offset of the block that does not match the chain; undefined if all blocks match. */
  readonly firstBadOffset: Offset | undefined;
  /** The last hash of the chain that was verified: 32 bytes. */
  readonly head: Buffer;
  /** The position that the result reflects. */
  readonly position: Position;
}

/** A column of a result. */
export interface Column {
  /** Its name or alias. */
  readonly name: string;
  /** INTEGER, REAL, TEXT or BLOB if it comes straight from a table; otherwise empty. */
  readonly declaredType: string;
}

/**
 * The library's interface, implemented by a native addon, or in `@kimberlite/wasm` by a WebAssembly
 * module. @internal
 */

import type { SubscriptionState } from './generated.js';
import type { ErrorReason } from './generated-reasons.js';
import type { Buffer } from './platform.js';

/** A 64-bit number: a `number` if that is exact, otherwise a `bigint`. @internal */
export type U64 = number | bigint;

/** An error, as reported by the addon. @internal */
export interface Failure {
  readonly number: number;
  readonly detail: string;
  readonly retryable: boolean;
  readonly retryAfterMs: number;
  readonly value: U64;
  readonly producerId?: U64;
  readonly sequence?: U64;
  readonly streamId?: U64 | undefined;
  readonly reason?: ErrorReason | undefined;
}

/** The id of a started operation, or the reason why it was not started. @internal */
export type Started = number | Failure;

/** @internal */
export interface StreamRecord {
  readonly streamId: U64;
  readonly name: string;
  readonly dataClass: number;
  readonly nextOffset: U64;
  readonly createdNs: U64;
  readonly lastTimestampNs: U64;
  readonly dataBytes: U64;
  readonly head: Buffer;
}

/** @internal */
export interface NativePlace {
  readonly position: U64;
  readonly streamId: U64;
  readonly offset: U64;
}

/** What is empty or 0 lets all events pass. @internal */
export interface NativeFilter {
  readonly prefix: string;
  /** As bits. */
  readonly dataClasses: number;
  readonly types: readonly string[];
  readonly subjects: readonly string[];
}

/** @internal */
export type NativeKey = readonly [producerId: U64, sequence: U64];

/** An append of a transaction, or without events a condition. @internal */
export type NativePart = readonly [streamId: U64, offset: U64, events: number];

/** @internal */
export type NativeCondition = readonly [streamId: U64, sinceOffset: U64, subject: string];

/** The generated options of an append or transaction, in the contract's order. @internal */
export interface PackedAppend {
  readonly flags: number;
  readonly numbers: readonly U64[];
  readonly strings: readonly string[];
}

/** The rarer options of an append or transaction. @internal */
export interface NativeWrite extends PackedAppend {
  readonly key: NativeKey | undefined;
  readonly conditions: readonly NativeCondition[];
}

/** The generated options of a read or a subscription. @internal */
export interface PackedOptions {
  readonly flags: number;
  /** The options other than booleans, in the contract's order; undefined if none is set. */
  readonly numbers: readonly U64[] | undefined;
}

/** The arguments of a read, which the addon takes faster than an object. @internal */
export type NativeRead = readonly [
  fromOffset: U64,
  maxEvents: U64,
  maxBytes: U64,
  filter: NativeFilter | undefined,
  minPosition: U64,
  stale: boolean,
  flags: number,
  numbers: PackedOptions['numbers'],
];

/** @internal */
export interface NativeSubscription extends PackedOptions {
  /** If false, it subscribes to the stream of `from`. */
  readonly allStreams: boolean;
  readonly from: NativePlace;
  readonly filter: NativeFilter | undefined;
  /** Replaces the stream of `from`. */
  readonly streamName?: string | undefined;
  /** The name of a named reader. */
  readonly name?: string;
}

/** The result of a poll, as `KmbDelivery` of the C ABI describes it. @internal */
export interface Delivery {
  readonly action: number;
  readonly state: SubscriptionState;
  readonly ticket: U64;
  readonly validMs: U64;
  readonly place: NativePlace;
  /** The record and the payload of its page, if it has one. */
  readonly numbers: readonly U64[];
  readonly bytes: unknown;
}

/** @internal */
export interface Connection {
  readonly addresses: readonly string[];
  readonly tenantId: U64;
  readonly authToken: string;
  readonly names: readonly string[];
  readonly values: readonly (string | U64)[];
}

/** @internal */
export interface Schema {
  readonly columns: readonly string[];
  readonly position: U64;
}

/** The events of a page; `native/src/pages.rs` describes the bytes. @internal */
export interface PackedPage {
  readonly count: number;
  /** The attributes that have a column, as bits. */
  readonly attributes: number;
  readonly dataBytes: number;
  /** One copy of all parts, or without copying, a view of each part that is not empty. */
  readonly bytes: Uint8Array | readonly Uint8Array[];
}

/** An SQL parameter for the addon; an array holds the name of the next one. @internal */
export type NativeParam = null | boolean | number | bigint | string | Uint8Array | [name: string];

/** The completion queue of one JavaScript thread; `native/src` documents its methods. @internal */
export interface NativeQueue {
  resume(): void;
  connect(connection: Connection, tag: number): Started;
  close(client: U64, timeoutMs: U64, tag: number): Started;
  discard(client: U64): void;
  actingFor(client: U64, user: string, purpose: string): U64 | Failure;
  actingClose(acting: U64): void;
  cancel(operation: number): void;
  createStream(
    client: U64,
    name: string,
    dataClass: number,
    exactName: boolean,
    timeoutMs: U64,
    tag: number,
  ): Started;
  append(
    client: U64,
    stream: string | U64,
    expectedOffset: U64,
    options: NativeWrite | undefined,
    data: Uint8Array,
    lengths: Uint32Array,
    attributes: number,
    timeoutMs: U64,
    tag: number,
  ): Started;
  /** `numbers` has the fields of `KmbCommand` and of each `KmbCommandPart`, without their sizes. */
  commandStep(
    client: U64,
    numbers: readonly U64[],
    text: Uint8Array,
    data: Uint8Array,
    lengths: Uint32Array,
    timeoutMs: U64,
    tag: number,
  ): Started;
  transact(
    client: U64,
    options: NativeWrite | undefined,
    parts: readonly NativePart[],
    appendCount: number,
    data: Uint8Array,
    lengths: Uint32Array,
    attributes: number,
    timeoutMs: U64,
    tag: number,
  ): Started;
  read(
    client: U64,
    stream: string | U64,
    zeroCopy: boolean,
    timeoutMs: U64,
    tag: number,
    ...read: NativeRead
  ): Started;
  streamInfo(client: U64, stream: string | U64, timeoutMs: U64, tag: number): Started;
  invoke(client: U64, call: number, record: Uint8Array, timeoutMs: U64, tag: number): Started;
  query(
    client: U64,
    cursor: boolean,
    sql: string,
    params: readonly NativeParam[],
    atKind: number,
    at: U64,
    minPosition: U64,
    stale: boolean,
    timeoutMs: U64,
    tag: number,
  ): Started;
  cursorSchema(cursor: U64): Schema | Failure;
  cursorNext(cursor: U64, tag: number): Started;
  cursorClose(cursor: U64): void;
  reader(client: U64, stream: string | U64, timeoutMs: U64, ...read: NativeRead): U64 | Failure;
  readerNext(reader: U64, zeroCopy: boolean, tag: number): Started;
  readerClose(reader: U64): void;
  subscribe(client: U64, options: NativeSubscription, timeoutMs: U64, tag: number): Started;
  commit(reader: U64, place: NativePlace, timeoutMs: U64, tag: number): Started;
  subscriptionPlace(subscription: U64): NativePlace | Failure;
  subscriptionPoll(subscription: U64, buffered: boolean): Delivery | Failure;
  subscriptionWait(subscription: U64, ticket: U64, timeoutMs: U64, tag: number): Started;
  subscriptionClose(subscription: U64): void;
}

/**
 * Takes completions. `more` requests a call of `resume` in the event loop's next iteration.
 * `isLast` promises that no further delivery precedes that iteration, unless a call is started.
 *
 * @internal
 */
export type Deliver = (
  count: number,
  payloads: readonly unknown[],
  more: boolean,
  isLast?: boolean,
) => void;

/** @internal */
export interface Addon {
  readonly Queue: new (records: BigUint64Array, deliver: Deliver, hasLibuv: boolean) => NativeQueue;
  /**
   * The maximum number of completions delivered at once, and the number of words in each record.
   */
  readonly BATCH: number;
  readonly RECORD_WORDS: number;
  version(): string;
  abiVersion(): number;
  /** Whether connecting would search for the engine library. Absent in WebAssembly. */
  readonly engineIsNeeded?: (address: string) => boolean;
  readonly engineLoad?: (path: string) => Failure | null;
  /** Loads a bundle's copy of the engine library, which the addon would not find. */
  supplyEngine?: () => Failure | null | undefined;
  /** Releases a buffer's memory; all its views become empty. */
  detach(memory: ArrayBuffer): void;
  invokeOffline(call: number, record: Uint8Array): Buffer | Failure;
  fromCloudEvents(json: Uint8Array): PackedPage | Failure;
  /** Absent in WebAssembly, which has no tracing. */
  readonly maskSql?: (sql: string) => string;
  toCloudEvent(
    data: Uint8Array,
    lengths: Uint32Array,
    attributes: number,
    offset: U64,
    timestampNs: U64,
    source: string,
  ): string | Failure;
  /** Does nothing if any thread has a sink, or has turned the log off. */
  setDefaultLog(
    level: number,
    sink: (level: number, target: string, message: string) => void,
  ): void;
  setLog(
    level: number,
    sink: ((level: number, target: string, message: string) => void) | null,
  ): Failure | null;
}

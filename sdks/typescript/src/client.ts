import './dispose.js';
import { listOf, pack } from './append.js';
import {
  checkKnown,
  checkMisplaced,
  dataClassOf,
  deadline,
  expectedOffsetOf,
  keyOf,
  parameters,
  text,
  u64,
  wrongType,
} from './arguments.js';
import type { AppendKey } from './error-base.js';
import {
  AtKind,
  CLOSE_TIMEOUT_MS,
  NO_OFFSET,
  OPTION_NAMES,
  PAGE_EVENTS,
  READ_EVENTS,
} from './abi.js';
import { checked } from './failures.js';
import {
  eventFilterOf,
  placeOf,
  startPlaceOf,
  startPositionOf,
  streamFilterOf,
} from './filters.js';
import {
  type ClientOptions,
  type DataClass,
  ClosedError,
  InvalidArgumentError,
} from './generated.js';
import { withJson } from './json.js';
import type { Connection, NativeKey, ReaderRecord, Started, StreamRecord, U64 } from './native.js';
import { type FollowedEvent, type Offset, type Page, type StreamEvent, pageOf } from './page.js';
import type { Buffer } from './platform.js';
import { type Answer, counted, queue, run } from './queue.js';
import { type QueryResult, resultOf } from './rows.js';
import { Cursor, eventsOf, pagesOf } from './sources.js';
import { NamedReader, Subscription } from './subscriptions.js';
import { packTransaction, transactedOf } from './transactions.js';
import type {
  ActingOptions,
  AppendOptions,
  AppendResult,
  CallOptions,
  Data,
  FollowOptions,
  IterationOptions,
  Moment,
  NewEvent,
  PageOptions,
  Params,
  QueryOptions,
  ReadOptions,
  ReaderInfo,
  ReaderOptions,
  Row,
  StreamAppend,
  StreamId,
  StreamInfo,
  SubscribeOptions,
  TransactOptions,
  TransactResult,
  Verification,
} from './types.js';

/** Where and as whom a client connects, and its options. */
export interface ConnectOptions extends ClientOptions {
  /**
   * `host:port`, `tls://host:port`, `embedded:<folder>` for a database in this process, or
   * `memory:` for one in memory that lasts as long as its client; `@kimberlite/wasm` only supports
   * servers. If there are several addresses, they must belong to members of the same database.
   */
  addresses: readonly string[];
  /** The tenant whose data the client accesses. */
  tenantId: number | bigint;
  /** The token issued by the server's administrator; an embedded database does not need one. */
  authToken?: string | undefined;
  /** Cancels connecting. */
  signal?: AbortSignal | undefined;
}

const DATA_CLASSES = 256;

/** The person for whom a client acts. */
interface Actor {
  /** The client that was connected, which would be closed if it were collected. */
  readonly connected: Client;
  readonly user: string;
  readonly purpose: string;
}

/** Closes clients in the background that were collected without being closed. */
const forgotten = new FinalizationRegistry((handle: U64) => {
  queue.discard(handle);
});

const nothing = (): void => undefined;
const handleOf = (answer: Answer): U64 => answer.exact(0);

function connection(options: ConnectOptions): Connection {
  const { addresses, tenantId, authToken, signal: _signal, ...more } = options;
  if (!Array.isArray(addresses)) {
    throw wrongType('addresses', 'an array of strings', addresses);
  }
  const names: string[] = [];
  const values: (string | U64)[] = [];
  const known: Readonly<Record<string, string | undefined>> = OPTION_NAMES;
  for (const [key, value] of Object.entries<string | number | undefined>(more)) {
    if (value !== undefined) {
      // The library refuses an unknown name, so that a misspelt option is not ignored.
      names.push(known[key] ?? key);
      values.push(typeof value === 'string' ? text(value, key) : u64(value, key));
    }
  }
  return {
    addresses: addresses.map((address, index) => text(address as string, `addresses[${index}]`)),
    tenantId: u64(tenantId, 'tenantId'),
    authToken: text(authToken ?? '', 'authToken'),
    names,
    values,
  };
}

function infoOf(record: StreamRecord): StreamInfo {
  return withJson({
    streamId: counted(record.streamId) as StreamId,
    name: record.name,
    dataClass: record.dataClass as DataClass,
    nextOffset: counted(record.nextOffset),
    createdNs: BigInt(record.createdNs),
    lastTimestampNs: BigInt(record.lastTimestampNs),
    dataBytes: counted(record.dataBytes),
    head: record.head,
  });
}

function readerInfoOf(record: ReaderRecord): ReaderInfo {
  return {
    ...record,
    place: placeOf(record.place),
    lagEvents: counted(record.lagEvents),
    lagMs: counted(record.lagMs),
  };
}

function verificationOf(answer: Answer): Verification {
  return {
    valid: answer.number(3) === 1,
    count: answer.number(0),
    firstBadOffset: answer.big(1) === NO_OFFSET ? undefined : answer.number(1),
    head: answer.payload as Buffer,
    position: answer.number(2),
  };
}

/** Converts a moment for the library: its kind and its number. */
function momentOf(moment: Moment): [number, U64] {
  const values = [moment.position, moment.timestamp, moment.timestampNs];
  if (values.filter((value) => value !== undefined).length !== 1) {
    throw new InvalidArgumentError('pass exactly one of position, timestamp and timestampNs');
  }
  if (moment.position !== undefined) {
    return [AtKind.Position, u64(moment.position, 'position')];
  }
  if (moment.timestampNs !== undefined) {
    return [AtKind.Timestamp, u64(moment.timestampNs, 'timestampNs')];
  }
  const milliseconds = moment.timestamp.getTime();
  if (Number.isNaN(milliseconds)) {
    throw new InvalidArgumentError('timestamp is an invalid Date');
  }
  // The end of the millisecond, so that a query at an event's own time includes the event.
  return [AtKind.Timestamp, u64(BigInt(milliseconds) * 1_000_000n + 999_999n, 'timestamp')];
}

/**
 * A connection to a database, on a server or embedded in this process. One is enough for a program:
 * it can have thousands of calls in progress at once.
 *
 * Every call ends within its `timeoutMs`, which defaults to the client's, and its `signal` cancels
 * it. If it fails, it throws a {@link KimberliteError}. Pending calls keep the process alive; an
 * idle client does not, except with `@kimberlite/wasm`. {@link Client.disconnect} closes the
 * client, and so does the end of an `await using`.
 */
export class Client implements AsyncDisposable {
  /** The tenant whose data this client accesses. */
  readonly tenantId: number | bigint;
  /** That of the connected client; only `#withHandle` gives one that acts for the person. */
  readonly #handle: U64;
  readonly #actor: Actor | undefined;
  #closing: Promise<void> | undefined;

  private constructor(handle: U64, tenantId: number | bigint, actor?: Actor) {
    if (typeof handle !== 'number' && typeof handle !== 'bigint') {
      throw new TypeError('create a client with: await Client.connect(options)');
    }
    this.#handle = handle;
    this.tenantId = tenantId;
    this.#actor = actor;
    if (actor === undefined) {
      forgotten.register(this, handle, this);
    }
  }

  /**
   * Connects to the first address that responds.
   *
   * Throws {@link ConnectionFailedError} if no server can be reached, and {@link AuthFailedError},
   * {@link TenantNotFoundError} or {@link PermissionDeniedError} if a server refuses the client.
   */
  static async connect(options: ConnectOptions): Promise<Client> {
    const start = (tag: number): Started => queue.connect(connection(options), tag);
    const handle = await run(undefined, start, handleOf, options.signal);
    return new Client(handle, options.tenantId);
  }

  /**
   * Returns this client on behalf of a person, whose name and purpose are recorded with what it
   * writes, and in `_audit` with what it reads:
   *
   * ```ts
   * await client.actingFor('dr-lee', { purpose: 'treatment' }).read(visits);
   * ```
   *
   * It sends nothing and shares the connections, so make one for each request of a service. It need
   * not be disconnected; that only refuses further calls through it.
   */
  actingFor(user: string, options: ActingOptions = {}): Client {
    checkKnown(options, 'options', ['purpose']);
    this.#checkActing();
    const acting = new Client(this.#handle, this.tenantId, {
      connected: this.#actor?.connected ?? this,
      user: text(user, 'user'),
      purpose: text(options.purpose ?? '', 'purpose'),
    });
    // The library checks the person now, and not only at the first call.
    acting.#withHandle(nothing);
    return acting;
  }

  #checkActing(): void {
    if (this.#actor !== undefined && this.#closing !== undefined) {
      throw new ClosedError('the client that acts for this person is closed');
    }
  }

  /**
   * Starts something with the client's handle. A person's handle lasts only for that: finalizers
   * run late or never, and a service makes such a client for each request.
   */
  #withHandle<T>(start: (client: U64) => T): T {
    if (this.#actor === undefined) {
      return start(this.#handle);
    }
    this.#checkActing();
    const acting = checked(queue.actingFor(this.#handle, this.#actor.user, this.#actor.purpose));
    try {
      return start(acting);
    } finally {
      queue.actingClose(acting);
    }
  }

  #run<T>(
    start: (client: U64, timeoutMs: U64, tag: number) => Started,
    decode: (answer: Answer) => T,
    options: CallOptions,
  ): Promise<T> {
    return run(
      this,
      (tag) => {
        checkMisplaced(options);
        return this.#withHandle((client) => start(client, deadline(options.timeoutMs), tag));
      },
      decode,
      options.signal,
    );
  }

  /**
   * Creates a stream, or returns the id of the existing one with the same name and class.
   *
   * The data class decides what is audited: for `DataClass.PHI`, every read and query. Throws
   * {@link StreamExistsError} if a stream of that name has another data class.
   */
  async createStream(
    name: string,
    dataClass: DataClass,
    options: CallOptions = {},
  ): Promise<StreamId> {
    return await this.#run(
      (client, timeoutMs, tag) => {
        const kind = dataClassOf(dataClass, 'dataClass', DATA_CLASSES);
        return queue.createStream(client, text(name, 'name'), kind, timeoutMs, tag);
      },
      (answer) => answer.number(0) as StreamId,
      options,
    );
  }

  /** Lists the tenant's streams, ordered by id. */
  async streams(options: CallOptions = {}): Promise<StreamInfo[]> {
    return await this.#run(
      (client, timeoutMs, tag) => queue.listStreams(client, timeoutMs, tag),
      (answer) => (answer.payload as StreamRecord[]).map(infoOf),
      options,
    );
  }

  /** Returns information about a stream, given its id or its name. */
  async streamInfo(stream: StreamId | string, options: CallOptions = {}): Promise<StreamInfo> {
    return await this.#run(
      (client, timeoutMs, tag) => {
        const which = typeof stream === 'string' ? text(stream, 'stream') : u64(stream, 'stream');
        return queue.streamInfo(client, which, timeoutMs, tag);
      },
      (answer) => {
        const [record] = answer.payload as [StreamRecord];
        return infoOf(record);
      },
      options,
    );
  }

  /** Creates a tenant; requires the admin role. Returns whether this call created it. */
  async createTenant(tenantId: number | bigint, options: CallOptions = {}): Promise<boolean> {
    return await this.#run(
      (client, timeoutMs, tag) =>
        queue.createTenant(client, u64(tenantId, 'tenantId'), timeoutMs, tag),
      (answer) => answer.number(0) === 1,
      options,
    );
  }

  /** Deletes a tenant; requires the admin role. Its streams can no longer be reached. */
  async deleteTenant(tenantId: number | bigint, options: CallOptions = {}): Promise<void> {
    await this.#run(
      (client, timeoutMs, tag) =>
        queue.deleteTenant(client, u64(tenantId, 'tenantId'), timeoutMs, tag),
      nothing,
      options,
    );
  }

  /** Lists the tenants on which the caller is an admin; those beyond 2^53 as `bigint`. */
  async tenants(options: CallOptions = {}): Promise<(number | bigint)[]> {
    return await this.#run(
      (client, timeoutMs, tag) => queue.listTenants(client, timeoutMs, tag),
      (answer) => answer.payload as (number | bigint)[],
      options,
    );
  }

  /**
   * Appends events, all or none, and returns the first offset once they are durable. Each is
   * its data alone, or a {@link NewEvent} with attributes.
   *
   * An event can have up to 8 MiB, and a batch up to 65,536 events and 16 MiB. If a connection is
   * lost, the library may send a batch again; it is still appended only once. If the outcome
   * remains unknown ({@link TimeoutError}, {@link CancelledError}, {@link ClosedError}), the error
   * has an `appendKey`, with which {@link Client.appendWithKey} settles the append.
   */
  async append(
    streamId: StreamId,
    events: Iterable<Data | NewEvent> & object,
    options: AppendOptions = {},
  ): Promise<Offset> {
    return await this.#append(undefined, streamId, events, options, (answer) => answer.number(0));
  }

  /** Appends like {@link Client.append}, and also returns the commit time and the position. */
  async appendResult(
    streamId: StreamId,
    events: Iterable<Data | NewEvent> & object,
    options: AppendOptions = {},
  ): Promise<AppendResult> {
    const list = listOf(events);
    return await this.#append(undefined, streamId, list, options, appendedOf(list.length));
  }

  /**
   * Settles an append whose outcome is unknown, using the key from its error.
   *
   * Given the same stream and events, it returns the outcome of the first attempt, or appends them
   * now, but never twice. A key with a producer from {@link Client.openProducer} lets the caller
   * repeat an append safely.
   */
  async appendWithKey(
    key: AppendKey,
    streamId: StreamId,
    events: Iterable<Data | NewEvent> & object,
    options: AppendOptions = {},
  ): Promise<AppendResult> {
    const [pair, list] = [keyOf(key), listOf(events)];
    return await this.#append(pair, streamId, list, options, appendedOf(list.length));
  }

  #append<T>(
    key: NativeKey | undefined,
    streamId: StreamId,
    events: Iterable<Data | NewEvent>,
    options: AppendOptions,
    decode: (answer: Answer) => T,
  ): Promise<T> {
    return this.#run(
      (client, timeoutMs, tag) => {
        const stream = u64(streamId, 'streamId');
        const expected = expectedOffsetOf(options.expectedOffset, 'expectedOffset');
        // The call must follow the packing directly, because the next batch reuses the same buffer.
        const { data, lengths, attributes } = pack(events);
        if (key === undefined) {
          return queue.append(client, stream, expected, data, lengths, attributes, timeoutMs, tag);
        }
        const batch = [data, lengths, attributes] as const;
        return queue.appendWithKey(client, key, stream, expected, ...batch, timeoutMs, tag);
      },
      decode,
      options,
    );
  }

  /**
   * Appends to several streams, all or nothing, at one position:
   *
   * ```ts
   * await client.transact([
   *   { streamId: stock, events: ['reserved'], expectedOffset: 4 },
   *   { streamId: orders, events: ['placed'] },
   * ]);
   * ```
   *
   * Throws {@link OffsetMismatchError} if a stream, also one of `unchanged`, does not have its
   * expected offset. All events together have the limits of one append, and errors count them
   * through. If the outcome is unknown, the error has an `appendKey` for
   * {@link Client.transactWithKey}.
   */
  async transact(
    appends: readonly StreamAppend[],
    options: TransactOptions = {},
  ): Promise<TransactResult> {
    return await this.#transact([0, 0], appends, options);
  }

  /** Settles a transaction whose outcome is unknown, as {@link Client.appendWithKey} an append. */
  async transactWithKey(
    key: AppendKey,
    appends: readonly StreamAppend[],
    options: TransactOptions = {},
  ): Promise<TransactResult> {
    return await this.#transact(keyOf(key), appends, options);
  }

  #transact(
    key: NativeKey,
    appends: readonly StreamAppend[],
    options: TransactOptions,
  ): Promise<TransactResult> {
    return this.#run(
      (client, timeoutMs, tag) => {
        const { parts, appendCount, ...packed } = packTransaction(appends, options);
        const batch = [packed.data, packed.lengths, packed.attributes] as const;
        return queue.transact(client, key, parts, appendCount, ...batch, timeoutMs, tag);
      },
      transactedOf,
      options,
    );
  }

  /**
   * Opens a producer for {@link Client.appendWithKey}. The caller numbers the producer's appends
   * from 1. Number n may be sent once the outcome of number n - 1024 is known, which the database
   * then forgets.
   */
  async openProducer(options: CallOptions = {}): Promise<number | bigint> {
    return await this.#run(
      (client, timeoutMs, tag) => queue.openProducer(client, timeoutMs, tag),
      (answer) => answer.exact(0),
      options,
    );
  }

  /**
   * Reads events in order; returns none at the end of the stream.
   *
   * Returns at most `maxEvents` (1,000) events and about `maxBytes` bytes, but at least one event.
   * To read more, use {@link Client.events}; for columns instead of objects, use
   * {@link Client.readPage}. Throws {@link OffsetOutOfRangeError} if `fromOffset` is beyond the
   * end. A read sees every append that was acknowledged before it began. With `types` or `subjects`
   * it returns only the events that have them, and none only if none follows.
   */
  async read(streamId: StreamId, options: ReadOptions = {}): Promise<StreamEvent[]> {
    return (await this.readPage(streamId, options)).toArray();
  }

  /** Reads like {@link Client.read}, but returns a page, whose columns need no copies. */
  async readPage(streamId: StreamId, options: ReadOptions = {}): Promise<Page> {
    return await this.#run(
      (client, timeoutMs, tag) =>
        queue.read(
          client,
          u64(streamId, 'streamId'),
          u64(options.fromOffset ?? 0, 'fromOffset'),
          eventFilterOf(options),
          u64(options.maxEvents ?? READ_EVENTS, 'maxEvents'),
          u64(options.maxBytes ?? 0, 'maxBytes'),
          u64(options.minPosition ?? 0, 'minPosition'),
          options.stale ?? false,
          timeoutMs,
          tag,
        ),
      pageOf,
      options,
    );
  }

  /**
   * Iterates over the events from an offset to the end of the stream, page by page:
   *
   * ```ts
   * for await (const event of client.events(visits)) console.log(event.offset, `${event.data}`);
   * ```
   */
  events(
    streamId: StreamId,
    options: IterationOptions = {},
  ): AsyncIterableIterator<StreamEvent, undefined> {
    // Events must remain valid after the loop, whatever other options the object contains.
    return eventsOf(this.pages(streamId, { ...options, borrow: false }));
  }

  /** Iterates over the pages from an offset to the end of the stream. */
  pages(streamId: StreamId, options: PageOptions = {}): AsyncGenerator<Page, undefined> {
    const open = (client: U64): U64 =>
      checked(
        queue.reader(
          client,
          u64(streamId, 'streamId'),
          u64(options.fromOffset ?? 0, 'fromOffset'),
          eventFilterOf(options),
          u64(options.pageEvents ?? PAGE_EVENTS, 'pageEvents'),
          deadline(options.timeoutMs),
        ),
      );
    return pagesOf(() => this.#withHandle(open), this, options);
  }

  /**
   * Delivers the events from an offset on, then each new event as it is committed:
   *
   * ```ts
   * await using subscription = await client.subscribe(visits);
   * for await (const event of subscription) console.log(event.offset, `${event.data}`);
   * ```
   *
   * A `signal` also ends loops over it.
   */
  async subscribe(streamId: StreamId, options: SubscribeOptions = {}): Promise<Subscription> {
    const handle = await this.#run(
      (client, timeoutMs, tag) => {
        const from = u64(options.fromOffset ?? 0, 'fromOffset');
        const stream = u64(streamId, 'streamId');
        return queue.subscribe(client, stream, from, eventFilterOf(options), timeoutMs, tag);
      },
      handleOf,
      options,
    );
    return new Subscription(handle, this, options.signal);
  }

  /**
   * Delivers the events of all the tenant's streams that pass a filter, also of those that are
   * created later. Their order is the same live and replayed: by position, stream id and offset.
   *
   * ```ts
   * await using accounts = await client.follow({ prefix: 'account-' });
   * for await (const event of accounts) console.log(event.stream, event.offset, event.type);
   * ```
   *
   * A `signal` also ends loops over it.
   */
  async follow(options: FollowOptions = {}): Promise<Subscription<FollowedEvent>> {
    const handle = await this.#run(
      (client, timeoutMs, tag) =>
        queue.follow(client, startPlaceOf(options.from), streamFilterOf(options), timeoutMs, tag),
      handleOf,
      options,
    );
    return new Subscription(handle, this, options.signal);
  }

  /**
   * Follows from the place that the database keeps under a name, and that
   * {@link NamedReader.commit} moves.
   *
   * A reader has one owner at a time. This waits until another has closed it or is silent for
   * seconds, and throws {@link ReaderTakenError} at the deadline. A `signal` also ends loops over
   * it.
   */
  async reader(name: string, options: ReaderOptions = {}): Promise<NamedReader> {
    const handle = await this.#run(
      (client, timeoutMs, tag) => {
        const [from, filter] = [startPositionOf(options.from), streamFilterOf(options)];
        return queue.namedReader(client, text(name, 'name'), from, filter, timeoutMs, tag);
      },
      handleOf,
      options,
    );
    return new NamedReader(handle, this, options.signal);
  }

  /** Lists the tenant's named readers by name, with how far each is behind. */
  async readers(options: CallOptions = {}): Promise<ReaderInfo[]> {
    return await this.#run(
      (client, timeoutMs, tag) => queue.listReaders(client, timeoutMs, tag),
      (answer) => (answer.payload as ReaderRecord[]).map(readerInfoOf),
      options,
    );
  }

  /**
   * Forgets a named reader, if there is one, so that it begins anew. Its owner gets
   * {@link ReaderTakenError}.
   */
  async deleteReader(name: string, options: CallOptions = {}): Promise<void> {
    await this.#run(
      (client, timeoutMs, tag) => queue.deleteReader(client, text(name, 'name'), timeoutMs, tag),
      nothing,
      options,
    );
  }

  /**
   * Runs one SELECT statement; each stream is a table with columns `id`, `timestamp` and `data`.
   *
   * `id` is the event's offset, `timestamp` its commit time in Unix seconds, and `data` its bytes,
   * which SQLite's JSON functions can read. An array of parameters fills in `?` and `?1`, and an
   * object `:name`, `@name` and `$name`:
   *
   * ```ts
   * const sql = "SELECT id, data ->> '$.reason' AS why FROM visits WHERE data ->> '$.patient' = ?";
   * const rows = await client.query<{ id: number; why: string }>(sql, [7]);
   * ```
   *
   * The row type is not checked at run time. Throws {@link QuerySyntaxError}, whose `value` is the
   * byte offset in the statement, and {@link QueryExecutionError}.
   */
  async query<R extends object = Row>(
    sql: string,
    params: Params = [],
    options: QueryOptions = {},
  ): Promise<QueryResult<R>> {
    return await this.#query<R>(sql, params, [AtKind.Now, 0], options);
  }

  /**
   * Runs one SELECT statement over the streams as they were at a moment in the past: a `position`
   * that another call returned, or a time. The result's `position` is the one that was used.
   */
  async queryAt<R extends object = Row>(
    sql: string,
    params: Params,
    moment: Moment,
    options: QueryOptions = {},
  ): Promise<QueryResult<R>> {
    return await this.#query<R>(sql, params, momentOf(moment), options);
  }

  #query<R>(
    sql: string,
    params: Params,
    at: readonly [number, U64],
    options: QueryOptions,
  ): Promise<QueryResult<R>> {
    const bigints = options.readBigInts ?? false;
    const decode = (answer: Answer): QueryResult<R> => resultOf<R>(answer, bigints);
    return this.#run(this.#statement(false, sql, params, at, options), decode, options);
  }

  #statement(
    cursor: boolean,
    sql: string,
    params: Params,
    at: readonly [number, U64],
    options: QueryOptions,
  ): (client: U64, timeoutMs: U64, tag: number) => Started {
    return (client, timeoutMs, tag) =>
      queue.query(
        client,
        cursor,
        text(sql, 'sql'),
        parameters(params),
        ...at,
        u64(options.minPosition ?? 0, 'minPosition'),
        options.stale ?? false,
        timeoutMs,
        tag,
      );
  }

  /**
   * Runs one SELECT statement and returns its rows in batches, for results of any size. `timeoutMs`
   * limits the wait for the first response and for each batch; the whole query is subject to the
   * database's own time limit. A `signal` also ends loops over it.
   */
  async queryCursor<R extends object = Row>(
    sql: string,
    params: Params = [],
    options: QueryOptions = {},
  ): Promise<Cursor<R>> {
    const start = this.#statement(true, sql, params, [AtKind.Now, 0], options);
    const handle = await this.#run(start, handleOf, options);
    return new Cursor<R>(handle, this, options.readBigInts ?? false, options.signal);
  }

  /** Verifies the stream's hash chain on the server. */
  async verify(streamId: StreamId, options: CallOptions = {}): Promise<Verification> {
    return await this.#verify(streamId, false, options);
  }

  /**
   * Reads the stream up to its current end and verifies its hash chain in this process.
   *
   * It trusts the server only for the stream's name, class and head: the result is invalid if
   * events are withheld or if the chain ends with another head. The deadline applies to each read.
   */
  async verifyLocally(streamId: StreamId, options: CallOptions = {}): Promise<Verification> {
    return await this.#verify(streamId, true, options);
  }

  #verify(streamId: StreamId, locally: boolean, options: CallOptions): Promise<Verification> {
    return this.#run(
      (client, timeoutMs, tag) =>
        queue.verify(client, u64(streamId, 'streamId'), locally, timeoutMs, tag),
      verificationOf,
      options,
    );
  }

  /**
   * Ends every pending call with {@link ClosedError} and closes the client; a second call waits for
   * the first. Throws {@link TimeoutError} if the database needs longer than `timeoutMs` (5 s); it
   * then finishes in the background. For a client from {@link Client.actingFor} it ends nothing.
   */
  async disconnect(options: Pick<CallOptions, 'timeoutMs'> = {}): Promise<void> {
    this.#closing ??= this.#close(options.timeoutMs ?? CLOSE_TIMEOUT_MS);
    return this.#closing;
  }

  #close(timeoutMs: number): Promise<void> {
    const limit = u64(timeoutMs, 'timeoutMs');
    if (this.#actor !== undefined) {
      return Promise.resolve();
    }
    forgotten.unregister(this);
    return run(this, (tag) => queue.close(this.#handle, limit, tag), nothing);
  }

  /** Disconnects at the end of an `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.disconnect();
  }
}

function appendedOf(count: number): (answer: Answer) => AppendResult {
  return (answer) =>
    withJson({
      firstOffset: answer.number(0),
      count,
      timestampNs: answer.big(2),
      position: answer.number(1),
    });
}

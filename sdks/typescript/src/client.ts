import { addon } from './addon.js';
import { WorkerMethods } from './worker-methods.js';
import { listOf, pack } from './append.js';
import {
  dataClassOf,
  expectedOffsetOf,
  flag,
  lastNanosecond,
  nameOrId,
  targetStream,
  parameters,
  storedU64,
  text,
  u64,
  wrongType,
} from './arguments.js';
import {
  AtKind,
  BOOLEAN_OPTIONS,
  CLOSE_TIMEOUT_MS,
  OPTION_NAMES,
  READ_EVENTS,
} from './generated-abi.js';
import { Batch } from './batch.js';
import { hooked } from './before-write.js';
import { Caller, ClientHandle, type Start } from './caller.js';
import { type CommandPlan, type CommandSteps, START_COMMAND } from './command-plan.js';
import { NativeCommandSteps } from './command-steps.js';
import { isOwn } from './copies.js';
import { Cursor } from './cursor.js';
import type { FollowedEvent, StreamEvent } from './events.js';
import { eventFilterOf, startPlaceOf, startPositionOf, streamFilterOf } from './filters.js';
import { type ClientOptions, type DataClass, InvalidArgumentError } from './generated.js';
import type { Offset, StreamId } from './ids.js';
import { logByDefault } from './logging.js';
import { withJson } from './json.js';
import type { Connection, Started, StreamRecord, U64 } from './native.js';
import { OPTIONS } from './option-names.js';
import { checkKnown, checkObject, isLiteral } from './options.js';
import {
  COMMAND_METHODS,
  LOAD_METHODS,
  bypassError,
  checkActing,
  recognizerOf,
} from './overrides.js';
import { type Page, pageOf } from './page.js';
import { type Answer, counted, queue, run } from './queue.js';
import { type QueryResult, resultOf } from './rows.js';
import { eventsOf, pagesOf, readOf } from './reads.js';
import { INVOKE, type Invocation, type RecordReader } from './records.js';
import { NamedReader, Subscription, openFeed } from './subscriptions.js';
import { TRACEABLE, type Traceable } from './tracer.js';
import {
  appendedOf,
  hookedAppends,
  packTransaction,
  transactedOf,
  writeOptionsOf,
} from './transactions.js';
import type {
  ActingOptions,
  AppendOptions,
  AppendResult,
  BeforeWrite,
  CallOptions,
  CreateStreamOptions,
  Data,
  FollowOptions,
  IterationOptions,
  Moment,
  NewEvent,
  PageOptions,
  Params,
  QueryOptions,
  ReadOptions,
  ReaderOptions,
  Row,
  StreamAppend,
  StreamInfo,
  SubscribeOptions,
  TransactOptions,
  TransactResult,
} from './types.js';

/** Where and as whom a client connects, and its options. */
export interface ConnectOptions extends ClientOptions {
  /**
   * `host:port`, `tls://host:port`, `embedded:<folder>` for a database in this process, or
   * `memory:` for one in memory that lasts as long as its client; `@kimberlite/wasm` only supports
   * servers. If there are several addresses, they must belong to members of the same database.
   * A bare host uses TLS except on loopback; `tcp://` opts out.
   */
  addresses: readonly string[];
  /** The tenant whose data the client accesses. */
  tenantId: number | bigint;
  /** The token issued by the server's administrator; an embedded database does not need one. */
  authToken?: string | undefined;
  /**
   * Sees, and may change or reject, every event that this client, its acting clients and aggregates
   * are about to write.
   */
  beforeWrite?: BeforeWrite | undefined;
  /** Cancels connecting. */
  signal?: AbortSignal | undefined;
}

const handleOf = (answer: Answer): U64 => answer.exact(0);

function connection(options: ConnectOptions): Connection {
  const { addresses, tenantId, authToken, beforeWrite, signal: _signal, ...more } = options;
  if (beforeWrite !== undefined && typeof beforeWrite !== 'function') {
    throw wrongType('beforeWrite', 'a function', beforeWrite);
  }
  if (!Array.isArray(addresses)) {
    throw wrongType('addresses', 'an array of strings', addresses);
  }
  const names: string[] = [];
  const values: (string | U64)[] = [];
  const known: Readonly<Record<string, string | undefined>> = OPTION_NAMES;
  for (const [key, value] of Object.entries<string | number | boolean | undefined>(more)) {
    if (value !== undefined) {
      // The library refuses an unknown name, so that a misspelt option is not ignored.
      names.push(known[key] ?? key);
      const given = BOOLEAN_OPTIONS.includes(key) ? String(flag(value as boolean, key)) : value;
      values.push(typeof given === 'string' ? text(given, key) : u64(given as number, key));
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
    return [AtKind.Timestamp, storedU64(moment.timestampNs, 'timestampNs')];
  }
  return [AtKind.Timestamp, u64(lastNanosecond(moment.timestamp, 'timestamp'), 'timestamp')];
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
export class Client extends WorkerMethods implements AsyncDisposable {
  /** The tenant whose data this client accesses. */
  readonly tenantId: number | bigint;
  readonly #caller: Caller;
  /** The client that `connect` returned, which an acting client keeps alive. */
  readonly #connected: Client;

  private constructor(caller: Caller, tenantId: number | bigint, connected?: Client) {
    super(caller);
    if (!(caller instanceof Caller)) {
      throw new TypeError('create a client with: await Client.connect(options)');
    }
    this.#caller = caller;
    this.#connected = connected ?? this;
    this.tenantId = tenantId;
  }

  /**
   * Connects to the first address that responds.
   *
   * Throws {@link ConnectionFailedError} if no server can be reached, and {@link AuthFailedError},
   * {@link TenantNotFoundError} or {@link PermissionDeniedError} if a server refuses the client.
   */
  static async connect(options: ConnectOptions): Promise<Client> {
    checkObject(options, 'options', ['addresses', 'tenantId']);
    logByDefault();
    const { beforeWrite } = options;
    const start = (tag: number): Started => {
      const settings = connection(options);
      const needsEngine = settings.addresses.some((address) => addon.engineIsNeeded?.(address));
      return (needsEngine ? addon.supplyEngine?.() : null) ?? queue.connect(settings, tag);
    };
    const handle = await run(undefined, start, handleOf, options.signal);
    const caller = new Caller(new ClientHandle(handle, [...options.addresses], beforeWrite));
    return new (Client.#classOf(this))(caller, options.tenantId);
  }

  /** Keeps a subclass's overrides in new clients. `connect` may also be called without a class. */
  static #classOf(candidate: unknown): typeof Client {
    const isSubclass = typeof candidate === 'function' && isOwn(Client, candidate.prototype);
    return isSubclass ? (candidate as unknown as typeof Client) : Client;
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
   * not be disconnected; that only refuses further calls through it. It has this client's class and
   * `beforeWrite`. Throws a `TypeError` if a method of this instance is patched.
   */
  actingFor(user: string, options: ActingOptions = {}): Client {
    checkKnown(options, 'options', ['purpose']);
    const purpose = text(options.purpose ?? '', 'purpose');
    const caller = Client.#callerOf(this).actingFor(text(user, 'user'), purpose);
    const acting = new (Client.#classOf(this.constructor))(caller, this.tenantId, this.#connected);
    checkActing(this, acting, Client.prototype);
    return acting;
  }

  /** The hook that was passed to {@link Client.connect}. It cannot be replaced. */
  get beforeWrite(): BeforeWrite | undefined {
    return this.#caller.client.beforeWrite;
  }

  /** @internal */
  protected [INVOKE](name: string, call: Invocation, options: CallOptions): Promise<RecordReader> {
    return call.run(name, this.#caller, options);
  }

  /** @internal */
  [TRACEABLE](): Traceable {
    return this.#caller.client;
  }

  #run<T>(
    name: string,
    target: unknown,
    start: Start,
    decode: (answer: Answer) => T,
    options: CallOptions,
    known: readonly string[] = OPTIONS.call,
  ): Promise<T> {
    checkKnown(options, 'options', known);
    return this.#caller.run(name, target, start, decode, options);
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
    options: CreateStreamOptions = {},
  ): Promise<StreamId> {
    return await this.#run(
      'create_stream',
      undefined,
      (client, timeoutMs, tag) => {
        const kind = dataClassOf(dataClass, 'dataClass');
        const exact = flag(options.exactName, 'exactName');
        return queue.createStream(client, text(name, 'name'), kind, exact, timeoutMs, tag);
      },
      (answer) => answer.number(0) as StreamId,
      options,
      OPTIONS.createStream,
    );
  }

  /** Returns information about a stream, given its id or its name. */
  async streamInfo(stream: StreamId | string, options: CallOptions = {}): Promise<StreamInfo> {
    return await this.#run(
      'stream_info',
      stream,
      (client, timeoutMs, tag) => queue.streamInfo(client, nameOrId(stream), timeoutMs, tag),
      (answer) => infoOf(answer.payload as StreamRecord),
      options,
    );
  }

  /**
   * Appends events, all or none, and returns the first offset once they are durable. Each is
   * its data alone, or a {@link NewEvent} with attributes. `stream` is an id or a name. To append
   * the same events repeatedly, pass a {@link Batch}.
   *
   * An event can have up to 8 MiB, and a batch up to 65,536 events and 16 MiB. If a connection is
   * lost, the library may send a batch again; it is still appended only once. If the outcome
   * remains unknown ({@link TimeoutError}, {@link CancelledError}, {@link ClosedError}), the error
   * has an `appendKey`: retry with it as `key`. An `idempotent` append can always be retried.
   */
  async append(
    stream: StreamId | string,
    events: Iterable<Data | NewEvent> & object,
    options: AppendOptions<StreamId | string> = {},
  ): Promise<Offset> {
    return await this.#append(stream, events, options, (answer) => answer.number(0));
  }

  /** Appends like {@link Client.append}, and also returns the time, position and `repeated`. */
  async appendResult(
    stream: StreamId | string,
    events: Iterable<Data | NewEvent> & object,
    options: AppendOptions<StreamId | string> = {},
  ): Promise<AppendResult> {
    checkKnown(options, 'options', OPTIONS.append);
    const list = isOwn(Batch, events) ? events : listOf(events);
    return await this.#append(stream, list, options, appendedOf(list.length));
  }

  /** Recognizes the methods whose work aggregates do, even after a program has replaced them. */
  static readonly #isOriginal = new Map(
    COMMAND_METHODS.map((name) => [name, recognizerOf(Reflect.get(this.prototype, name))]),
  );

  /** `outer` is the client as the program passed it, which may be a proxy of this one. @internal */
  [START_COMMAND](outer: Client, plan: CommandPlan): CommandSteps {
    for (const name of plan.isLoad ? LOAD_METHODS : COMMAND_METHODS) {
      if (!Client.#isOriginal.get(name)?.(Reflect.get(outer, name))) {
        throw bypassError(
          `this client overrides, wraps or patches ${name}, which an aggregate does not call`,
        );
      }
    }
    return new NativeCommandSteps(Client.#callerOf(this), plan);
  }

  static #callerOf(client: object): Caller {
    // Neither a proxy nor an object that inherits from a client has the private field.
    if (!(#caller in client)) {
      throw bypassError('this call cannot go through a proxy or another wrapper of a client');
    }
    return client.#caller;
  }

  #append<T>(
    stream: StreamId | string,
    given: Iterable<Data | NewEvent> & object,
    options: AppendOptions<StreamId | string>,
    decode: (answer: Answer) => T,
  ): Promise<T> {
    const { beforeWrite } = this.#caller.client;
    const events = beforeWrite === undefined ? given : hooked(beforeWrite, given, stream);
    return this.#run(
      'append',
      stream,
      (client, timeoutMs, tag, span) => {
        const target = targetStream(stream);
        const expected = expectedOffsetOf(options.expectedOffset, 'expectedOffset');
        const more = writeOptionsOf(span?.options(options) ?? options);
        // The call must follow the packing directly, because the next batch reuses the same buffer.
        const packed = isOwn(Batch, events) ? events.packed : pack(events);
        span?.sending(packed);
        const { data, lengths, attributes } = packed;
        return queue.append(
          client,
          target,
          expected,
          more,
          data,
          lengths,
          attributes,
          timeoutMs,
          tag,
        );
      },
      decode,
      options,
      OPTIONS.append,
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
   * through. If the outcome is unknown, the error has an `appendKey`: retry with it as `key`.
   */
  async transact(
    appends: readonly StreamAppend<StreamId | string>[],
    options: TransactOptions<StreamId | string> = {},
  ): Promise<TransactResult> {
    checkKnown(options, 'options', OPTIONS.transact);
    const { beforeWrite } = this.#caller.client;
    const written = beforeWrite === undefined ? appends : hookedAppends(beforeWrite, appends);
    return await this.#caller.run(
      'transact',
      undefined,
      (client, timeoutMs, tag, span) => {
        const traced = span?.options(options) ?? options;
        const { more, parts, appendCount, ...packed } = packTransaction(written, traced);
        span?.sending(packed);
        const batch = [packed.data, packed.lengths, packed.attributes] as const;
        return queue.transact(client, more, parts, appendCount, ...batch, timeoutMs, tag);
      },
      transactedOf,
      options,
    );
  }

  /**
   * Reads events in order, or with `backwards` newest first; returns none at the end of the stream.
   * `stream` is an id or a name.
   *
   * Returns at most `maxEvents` (1,000) events and about `maxBytes` bytes, but at least one event.
   * To read more, use {@link Client.events}; for columns instead of objects, use
   * {@link Client.readPage}. Throws {@link OffsetOutOfRangeError} if `fromOffset` is beyond the
   * end. A read sees every append that was acknowledged before it began. With `types` or `subjects`
   * it returns only the events that have them, and none only if none follows.
   */
  async read(stream: StreamId | string, options: ReadOptions = {}): Promise<StreamEvent[]> {
    return (await this.readPage(stream, options)).toArray();
  }

  /** Reads like {@link Client.read}, but returns a page, whose columns need no copies. */
  async readPage(stream: StreamId | string, options: ReadOptions = {}): Promise<Page> {
    return await this.#run(
      'read',
      stream,
      (client, timeoutMs, tag) => {
        const read = readOf(options, u64(options.maxEvents ?? READ_EVENTS, 'maxEvents'));
        const zeroCopy = flag(options.zeroCopy, 'zeroCopy');
        return queue.read(client, targetStream(stream), zeroCopy, timeoutMs, tag, ...read);
      },
      pageOf,
      options,
      OPTIONS.read,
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
    stream: StreamId | string,
    options: IterationOptions = {},
  ): AsyncIterableIterator<StreamEvent, undefined> {
    return eventsOf(this.#caller, stream, options);
  }

  /** Iterates over the pages from an offset to the end of the stream. */
  pages(stream: StreamId | string, options: PageOptions = {}): AsyncGenerator<Page, undefined> {
    return pagesOf(this.#caller, stream, options);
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
  async subscribe(
    stream: StreamId | string,
    options: SubscribeOptions = {},
  ): Promise<Subscription> {
    checkKnown(options, 'options', OPTIONS.subscribe);
    const offset = u64(options.fromOffset ?? 0, 'fromOffset');
    const streamName = typeof stream === 'string' ? text(stream, 'stream') : undefined;
    const streamId = typeof stream === 'string' ? 0 : u64(stream, 'streamId');
    const from = { position: 0, streamId, offset };
    const request = { allStreams: false, from, streamName, filter: eventFilterOf(options) };
    return new Subscription(
      await openFeed('subscribe', stream, this.#caller, request, options),
      options.signal,
    );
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
    checkKnown(options, 'options', OPTIONS.follow);
    const from = startPlaceOf(options.from);
    const request = { allStreams: true, from, filter: streamFilterOf(options) };
    return new Subscription(
      await openFeed('follow', undefined, this.#caller, request, options),
      options.signal,
    );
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
    checkKnown(options, 'options', OPTIONS.follow);
    const from = { position: startPositionOf(options.from), streamId: 0, offset: 0 };
    const request = {
      allStreams: true,
      from,
      filter: streamFilterOf(options),
      name: text(name, 'name'),
    };
    return new NamedReader(
      await openFeed('open_reader', undefined, this.#caller, request, options),
      options.signal,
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
    checkKnown(options, 'options', OPTIONS.query);
    const bigints = options.readBigInts ?? false;
    const decode = (answer: Answer): QueryResult<R> => resultOf<R>(answer, bigints);
    return this.#caller.run(
      'query',
      sql,
      this.#statement(false, sql, params, at, options),
      decode,
      options,
    );
  }

  #statement(
    cursor: boolean,
    sql: string,
    params: Params,
    at: readonly [number, U64],
    options: QueryOptions,
  ): Start {
    return (client, timeoutMs, tag) =>
      queue.query(
        client,
        cursor,
        text(sql, 'sql'),
        parameters(params),
        ...at,
        u64(options.minPosition ?? 0, 'minPosition'),
        flag(options.stale, 'stale'),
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
    const handle = await this.#run('query', sql, start, handleOf, options, OPTIONS.query);
    return new Cursor<R>(handle, this.#caller.client, options.readBigInts ?? false, options.signal);
  }

  /**
   * Ends every pending call with {@link ClosedError} and closes the client; a second call waits for
   * the first. Throws {@link TimeoutError} if the database needs longer than `timeoutMs` (5 s); it
   * then finishes in the background. For a client from {@link Client.actingFor} it ends nothing.
   */
  async disconnect(options: Pick<CallOptions, 'timeoutMs'> = {}): Promise<void> {
    // As an event handler, such as for SIGTERM, it receives arguments that are not options.
    if (typeof options === 'number' || isLiteral(options)) {
      checkKnown(options, 'options', ['timeoutMs']);
    }
    await this.#caller.close(u64(options.timeoutMs ?? CLOSE_TIMEOUT_MS, 'timeoutMs'));
  }

  /** Disconnects at the end of an `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.disconnect();
  }
}

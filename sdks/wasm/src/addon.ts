/** A WebAssembly module that replaces the native addon of `@kimberlite/client`. @internal */

import { ABI_VERSION, CompletionKind } from './generated-abi.js';
import {
  CancelledError,
  ClosedError,
  ConnectionFailedError,
  InvalidArgumentError,
  LimitExceededError,
  LogLevel,
  PanicError,
  VERSION,
} from './generated.js';
import { Converter } from './converter.js';
import {
  bytesOf,
  deliveryOf,
  failureOf,
  filterNumbers,
  filterPieces,
  packedPageOf,
  pageOf,
  parameter,
  placeNumbers,
  readMessage,
  streamMessage,
  streamOf,
  writeMessage,
} from './encoding.js';
import { Instance, log } from './instance.js';
import {
  type Answer,
  type Conversion,
  type Immediate,
  type Module,
  type ModuleSource,
  type Piece,
  compile,
} from './module.js';
import type {
  Addon,
  Connection,
  Deliver,
  Delivery,
  Failure,
  NativeParam,
  NativePart,
  NativePlace,
  NativeQueue,
  NativeRead,
  NativeSubscription,
  NativeWrite,
  Schema,
  Started,
  U64,
} from './native.js';
import { type Bytes, isBytes } from './platform.js';
import { withoutPath } from './sockets.js';

/** The maximum number of completions delivered at once, and the number of words in each record. */
const BATCH = 64;
const RECORD_WORDS = 10;

type Decode = (answer: Answer) => unknown;

const nothing = (): undefined => undefined;
const numbersOf: Decode = ({ payload }) => payload.numbers();
const recordOf = ({ payload }: Answer): Bytes => payload.whole();
const handleOf = ({ record }: Answer): number => Number(record[2]);

/** The module, loaded by `loadModule` or else by the first client. */
let compiled: Promise<WebAssembly.Module> | undefined;

/** Runs the functions that need no client, once a module is loaded. */
let converter: Converter | undefined;

function load(source?: ModuleSource): Promise<WebAssembly.Module> {
  const loading = compile(source).then((module) => {
    converter = new Converter(module);
    return module;
  });
  compiled = loading;
  loading.catch(() => {
    // The next client tries again.
    compiled = undefined;
  });
  return loading;
}

/**
 * Compiles the module before the first client does, or from another source. In a runtime that
 * cannot compile WebAssembly while it runs, pass a `WebAssembly.Module` that was created from the
 * package's `kimberlite.wasm`.
 */
export async function loadModule(source?: ModuleSource): Promise<void> {
  await load(source);
}

/** A pending call. */
interface Call {
  /** The instance that runs it; undefined while the client's module is being loaded. */
  readonly instance: Instance | undefined;
  /** Converts the response. */
  readonly decode: Decode;
}

/** The pending calls. There is one queue per thread. */
class Queue implements NativeQueue {
  readonly #records: BigUint64Array;
  readonly #deliver: Deliver;
  /** The calls, by tag. */
  readonly #calls = new Map<number, Call>();
  /** The instances of clients and of their objects, by number. */
  readonly #instances = new Map<U64, Instance>();
  #lastNumber = 0;
  /** The schemas of cursors whose first call is still pending. */
  readonly #schemas = new Map<U64, Schema>();

  constructor(records: BigUint64Array, deliver: Deliver) {
    this.#records = records;
    this.#deliver = deliver;
  }

  /** There is nothing to deliver: completions are always delivered at once. */
  resume(): void {
    return;
  }

  #handOut(module: Module): void {
    let payloads: unknown[];
    do {
      payloads = [];
      let answer = module.nextDone();
      while (answer !== undefined) {
        payloads.push(this.#take(answer, payloads.length));
        answer = payloads.length < BATCH ? module.nextDone() : undefined;
      }
      if (payloads.length > 0) {
        this.#deliver(payloads.length, payloads, false);
      }
    } while (payloads.length === BATCH);
  }

  /** Copies a response's record to its position, and returns its payload. */
  #take(answer: Answer, index: number): unknown {
    const record = this.#records.subarray(index * RECORD_WORDS);
    record.set(answer.record);
    const tag = Number(record[0]);
    const decode = this.#calls.get(tag)?.decode ?? nothing;
    this.#calls.delete(tag);
    if (record[1] !== 0n) {
      return failureOf(answer.payload);
    }
    try {
      return decode(answer);
    } catch (error) {
      const failure = new LimitExceededError(
        `JavaScript could not read the response: ${String(error)}`,
      );
      record[1] = BigInt(failure.number);
      return failure;
    }
  }

  /** Ends a call without its module. */
  #end(tag: number, failure?: Failure): void {
    this.#calls.delete(tag);
    this.#records.set([BigInt(tag), BigInt(failure?.number ?? 0)]);
    this.#deliver(1, [failure], false);
  }

  /** Starts an operation, whose first number identifies its client or object. */
  #call(
    operation: CompletionKind,
    tag: number,
    numbers: readonly U64[],
    pieces: readonly Piece[] = [],
    decode: Decode = nothing,
  ): Started {
    const instance = this.#instances.get(numbers[0] ?? 0);
    return this.#start(instance, operation, tag, numbers, pieces, decode);
  }

  #start(
    instance: Instance | undefined,
    operation: CompletionKind,
    tag: number,
    numbers: readonly U64[],
    pieces: readonly Piece[],
    decode: Decode,
  ): Started {
    const message = instance?.module?.write(numbers, pieces);
    if (message === undefined) {
      return closed();
    }
    this.#calls.set(tag, { instance, decode });
    instance?.enter((module) => {
      module.start(operation, tag, message);
    });
    return tag;
  }

  /** Runs a function that answers at once; its first number identifies its client or object. */
  #ask<T>(
    name: Immediate,
    numbers: readonly U64[],
    pieces: readonly Piece[],
    decode: (answer: Answer) => T,
  ): T | Failure {
    const instance = this.#instances.get(numbers[0] ?? 0);
    // An error in here is about the arguments; one within `enter` would end the client.
    const message = instance?.module?.write(numbers, pieces);
    const result =
      message &&
      instance?.enter((module) => {
        const answer = module.ask(name, message);
        return answer.record[1] === 0n ? decode(answer) : failureOf(answer.payload);
      });
    return result ?? closed();
  }

  #newInstance(): Instance {
    const instance = new Instance({
      nextNumber: () => {
        this.#lastNumber += 1;
        this.#instances.set(this.#lastNumber, instance);
        return this.#lastNumber;
      },
      worked: (module) => {
        this.#handOut(module);
      },
      failed: (why) => {
        const failure = new PanicError(`the client's module has failed: ${why}; reconnect`);
        for (const [tag, call] of [...this.#calls]) {
          if (call.instance === instance) {
            this.#end(tag, failure);
          }
        }
      },
    });
    return instance;
  }

  connect(connection: Connection, tag: number): Started {
    const { addresses, tenantId, authToken, names, values } = connection;
    const numbers = [tenantId, addresses.length, names.length];
    const paths = new Map<string, string>();
    let pieces: Piece[];
    try {
      pieces = [...addresses.map((address) => withoutPath(address, paths)), authToken];
    } catch (error) {
      return new InvalidArgumentError(`addresses has an invalid URL: ${(error as Error).message}`);
    }
    for (const [index, name] of names.entries()) {
      const value = values[index] ?? 0;
      pieces.push(name);
      if (typeof value === 'string') {
        numbers.push(1);
        pieces.push(value);
      } else {
        numbers.push(0, value);
      }
    }
    const start = async (): Promise<void> => {
      const instance = this.#newInstance();
      await instance.start(await (compiled ?? load()), paths);
      // The call may have been cancelled meanwhile.
      if (this.#calls.has(tag)) {
        this.#start(instance, CompletionKind.Connect, tag, numbers, pieces, nothing);
      }
    };
    this.#calls.set(tag, { instance: undefined, decode: nothing });
    start().catch((error: unknown) => {
      const detail =
        `the WebAssembly module could not be loaded: ${String(error)}. Bundle as an ES module ` +
        "and copy the package's dist/kimberlite.wasm beside the bundle, or call loadModule(source)";
      this.#end(tag, new ConnectionFailedError(detail));
    });
    return tag;
  }

  close(client: U64, timeoutMs: U64, tag: number): Started {
    const instance = this.#instances.get(client);
    if (instance?.module === undefined) {
      // The client was closed with its module.
      this.#end(tag);
      return tag;
    }
    const started = this.#call(CompletionKind.Close, tag, [client, timeoutMs]);
    // The client's objects are closed with it, and its module's memory is freed once everything has
    // ended.
    for (const [number, where] of this.#instances) {
      if (where === instance) {
        this.#instances.delete(number);
      }
    }
    return started;
  }

  discard(client: U64): void {
    this.#letGo(client);
  }

  actingFor(client: U64, user: string, purpose: string): U64 | Failure {
    return this.#ask('acting_for', [client], [user, purpose], handleOf);
  }

  actingClose(acting: U64): void {
    this.#letGo(acting);
  }

  cancel(operation: number): void {
    const call = this.#calls.get(operation);
    if (call?.instance !== undefined) {
      call.instance.enter((module) => {
        module.cancel(operation);
      });
    } else if (call !== undefined) {
      this.#end(operation, new CancelledError());
    }
  }

  #letGo(handle: U64): void {
    const instance = this.#instances.get(handle);
    this.#instances.delete(handle);
    instance?.enter((module) => {
      module.letGo(handle);
    });
  }

  createStream(
    client: U64,
    name: string,
    dataClass: number,
    exactName: boolean,
    timeoutMs: U64,
    tag: number,
  ): Started {
    const numbers = [client, timeoutMs, 0, 0, dataClass, Number(exactName)];
    return this.#call(CompletionKind.CreateStream, tag, numbers, [name]);
  }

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
  ): Started {
    const [start, subjects] = writeMessage(client, timeoutMs, options);
    const [id, name] = streamMessage(stream);
    const numbers = [...start, 0, ...id, expectedOffset, attributes];
    const pieces = [...subjects, ...name, bytesOf(lengths), data];
    return this.#call(CompletionKind.Append, tag, numbers, pieces);
  }

  commandStep(
    client: U64,
    numbers: readonly U64[],
    text: Uint8Array,
    data: Uint8Array,
    lengths: Uint32Array,
    timeoutMs: U64,
    tag: number,
  ): Started {
    const [start] = writeMessage(client, timeoutMs);
    const all = [...start, numbers.length, ...numbers];
    const decode: Decode = ({ payload, more }) => [payload.whole(), more.numbers()];
    return this.#call(CompletionKind.Append, tag, all, [text, bytesOf(lengths), data], decode);
  }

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
  ): Started {
    const [start, subjects] = writeMessage(client, timeoutMs, options);
    const numbers = [...start, parts.length, appendCount, ...parts.flat(), attributes];
    return this.#call(
      CompletionKind.Transact,
      tag,
      numbers,
      [...subjects, bytesOf(lengths), data],
      numbersOf,
    );
  }

  /** Pages are always copied, because views of the module's memory end when it grows. */
  read(
    client: U64,
    stream: string | U64,
    _zeroCopy: boolean,
    timeoutMs: U64,
    tag: number,
    ...read: NativeRead
  ): Started {
    const message = readMessage(client, stream, timeoutMs, read);
    return this.#call(CompletionKind.ReadPage, tag, ...message, pageOf);
  }

  streamInfo(client: U64, stream: string | U64, timeoutMs: U64, tag: number): Started {
    const [id, name] = streamMessage(stream);
    const numbers = [client, timeoutMs, 0, 0, ...id];
    return this.#call(CompletionKind.StreamInfo, tag, numbers, name, streamOf);
  }

  invoke(client: U64, call: number, record: Uint8Array, timeoutMs: U64, tag: number): Started {
    const numbers = [client, timeoutMs, 0, 0, call];
    return this.#call(CompletionKind.Invoke, tag, numbers, [record], recordOf);
  }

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
  ): Started {
    const options = [client, timeoutMs, minPosition, Number(stale), atKind, at];
    const numbers = [...options, params.length, ...params.flatMap(parameter)];
    const long = (param: NativeParam): param is Piece =>
      typeof param === 'string' || isBytes(param);
    const pieces = [sql, ...params.flat().filter(long)];
    if (!cursor) {
      const decode: Decode = ({ payload, more }) => [payload.whole(), more.texts()];
      return this.#call(CompletionKind.Query, tag, numbers, pieces, decode);
    }
    return this.#call(CompletionKind.QueryCursor, tag, numbers, pieces, ({ record, more }) => {
      const [, , handle = 0n, position = 0n] = record;
      this.#schemas.set(Number(handle), { columns: more.texts(), position: Number(position) });
      return undefined;
    });
  }

  cursorSchema(cursor: U64): Schema | Failure {
    const schema = this.#schemas.get(cursor);
    this.#schemas.delete(cursor);
    return schema ?? new ClosedError('the cursor is closed');
  }

  cursorNext(cursor: U64, tag: number): Started {
    return this.#call(CompletionKind.CursorNext, tag, [cursor], [], pageOf);
  }

  cursorClose(cursor: U64): void {
    this.#letGo(cursor);
  }

  reader(client: U64, stream: string | U64, timeoutMs: U64, ...read: NativeRead): U64 | Failure {
    return this.#ask('reader', ...readMessage(client, stream, timeoutMs, read), handleOf);
  }

  readerNext(reader: U64, _zeroCopy: boolean, tag: number): Started {
    return this.#call(CompletionKind.ReaderNext, tag, [reader], [], pageOf);
  }

  readerClose(reader: U64): void {
    this.#letGo(reader);
  }

  subscribe(client: U64, options: NativeSubscription, timeoutMs: U64, tag: number): Started {
    const { allStreams, from, filter } = options;
    const name = allStreams ? options.name : options.streamName;
    const start = [client, timeoutMs, 0, 0, Number(allStreams), Number(name !== undefined)];
    const packed = [options.flags, ...(options.numbers ?? [])];
    const numbers = [...start, ...placeNumbers(from), ...filterNumbers(filter), ...packed];
    const pieces = [...filterPieces(filter), name ?? ''];
    return this.#call(CompletionKind.Subscribe, tag, numbers, pieces);
  }

  commit(reader: U64, place: NativePlace, timeoutMs: U64, tag: number): Started {
    const numbers = [reader, timeoutMs, 0, 0, ...placeNumbers(place)];
    return this.#call(CompletionKind.CommitReader, tag, numbers);
  }

  subscriptionPlace(subscription: U64): NativePlace | Failure {
    return this.#ask('place', [subscription], [], ({ record }) => {
      const [, , position = 0, streamId = 0, offset = 0] = record;
      return { position, streamId, offset };
    });
  }

  subscriptionPoll(subscription: U64, buffered: boolean): Delivery | Failure {
    return this.#ask('poll', [subscription, Number(buffered)], [], deliveryOf);
  }

  subscriptionWait(subscription: U64, ticket: U64, timeoutMs: U64, tag: number): Started {
    return this.#call(CompletionKind.SubscriptionNext, tag, [subscription, ticket, timeoutMs]);
  }

  subscriptionClose(subscription: U64): void {
    this.#letGo(subscription);
  }
}

function closed(): Failure {
  return new ClosedError('the client is closed; reconnect');
}

/** Runs a function of the module that needs no client. */
function convert<T>(
  name: Conversion,
  numbers: readonly U64[],
  pieces: readonly Piece[],
  decode: (answer: Answer) => T,
): T | Failure {
  if (converter === undefined) {
    throw new Error(
      'this function needs the WebAssembly module, which is not loaded yet; ' +
        'connect a client or await loadModule() first',
    );
  }
  const answer = converter.run(name, numbers, pieces);
  return answer.record[1] === 0n ? decode(answer) : failureOf(answer.payload);
}

/** The interface of the native addon, implemented with the module. @internal */
export const addon: Addon = {
  Queue,
  BATCH,
  RECORD_WORDS,
  version: () => VERSION,
  abiVersion: () => ABI_VERSION,
  detach(memory) {
    memory.transfer(0);
  },
  invokeOffline: (call, record) => convert('invoke_offline', [call], [record], recordOf),
  fromCloudEvents: (json) => convert('from_cloud_events', [], [json], packedPageOf),
  toCloudEvent(data, lengths, attributes, offset, timestampNs, source) {
    const pieces = [bytesOf(lengths), data, source];
    const decode = ({ payload }: Answer): string => payload.whole().toString();
    return convert('to_cloud_event', [attributes, offset, timestampNs], pieces, decode);
  },
  setDefaultLog(level, sink) {
    if (log.sink === undefined) {
      log.sink = sink;
      log.level = level;
    }
  },
  setLog(level, sink) {
    if (!Object.values<number>(LogLevel).includes(level)) {
      return new InvalidArgumentError(`there is no level ${level}`);
    }
    log.sink = sink;
    log.level = sink === null ? 0 : level;
    return null;
  },
};

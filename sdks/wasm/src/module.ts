/** The WebAssembly module: loads it, and encodes and decodes its messages. @internal */

import { TextDecoder, TextEncoder } from './builtins.js';
import { nowMs } from './clock.js';
import { readFile } from './files.js';
import { LimitExceededError } from './generated.js';
import type { U64 } from './native.js';
import { Bytes } from './platform.js';
import type { Sockets } from './sockets.js';

/** The module's exports, which are documented in `native/src/exports.rs`. */
interface Exports {
  readonly memory: WebAssembly.Memory;
  start_up(): void;
  allocate(bytes: number): number;
  start(operation: number, tag: number, address: number, bytes: number): void;
  reader(address: number, bytes: number): number;
  acting_for(address: number, bytes: number): number;
  place(address: number, bytes: number): number;
  poll(address: number, bytes: number): number;
  from_cloud_events(address: number, bytes: number): number;
  to_cloud_event(address: number, bytes: number): number;
  invoke_offline(address: number, bytes: number): number;
  next_done(): number;
  cancel(tag: number): void;
  let_go(handle: number): void;
  connected(socket: number): void;
  received(socket: number, address: number, bytes: number): void;
  disconnected(socket: number, address: number, bytes: number): void;
  tick(): void;
  next_wake_ms(): number;
  set_log_level(level: number): void;
}

/** The sources of a module. A `URL` or a `Response` is compiled during the download. */
export type ModuleSource = WebAssembly.Module | BufferSource | Response | URL;

/** The module's functions that need no client. @internal */
export type Conversion = 'from_cloud_events' | 'to_cloud_event' | 'invoke_offline';

/** The module's functions that answer at once. @internal */
export type Immediate = Conversion | 'reader' | 'acting_for' | 'place' | 'poll';

/** Receives a log message. @internal */
export type Sink = (level: number, target: string, message: string) => void;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** The size of the record, the numbers at the beginning of a response, in bytes. */
const RECORD_BYTES = 80;
const WORD = 8;
const HALF = 4;

/** A message from the module; its format is documented in `native/src/message.rs`. @internal */
export class Message {
  readonly #head: DataView;
  readonly #numbers: number;
  readonly #pieces: number;
  /** All pieces, concatenated, in memory that is only valid until the module runs again. */
  readonly #body: Uint8Array;

  constructor(memory: ArrayBuffer, address: number, bytes: number) {
    this.#head = new DataView(memory, address, bytes);
    this.#numbers = bytes === 0 ? 0 : this.#head.getUint32(0, true);
    this.#pieces = bytes === 0 ? 0 : this.#head.getUint32(HALF, true);
    const head = bytes === 0 ? 0 : WORD + WORD * this.#numbers + HALF * this.#pieces;
    this.#body = new Uint8Array(memory, address + head, bytes - head);
  }

  /** Whether the message exists. */
  get exists(): boolean {
    return this.#head.byteLength > 0;
  }

  /** Returns a number, as `number` if that is exact. */
  number(index: number): U64 {
    const value = this.#head.getBigUint64(WORD + WORD * index, true);
    return value <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(value) : value;
  }

  numbers(): U64[] {
    return Array.from({ length: this.#numbers }, (_, index) => this.number(index));
  }

  /** Copies all pieces together. */
  whole(): Bytes {
    return new Bytes(this.#body.slice().buffer);
  }

  /** Copies each piece. */
  pieces(): Bytes[] {
    const lengths = WORD + WORD * this.#numbers;
    let end = 0;
    return Array.from({ length: this.#pieces }, (_, index) => {
      const start = end;
      end += this.#head.getUint32(lengths + HALF * index, true);
      return new Bytes(this.#body.slice(start, end).buffer);
    });
  }

  texts(): string[] {
    return this.pieces().map(String);
  }
}

/** The response to an operation, readable until the module runs again. @internal */
export interface Answer {
  /** Its numbers: the tag, the error, and eight more that depend on the kind. */
  readonly record: BigUint64Array;
  readonly payload: Message;
  readonly more: Message;
}

/** The address and length of a message that is passed to the module. */
type Passed = [address: number, bytes: number];

/** The parts of a message besides numbers. @internal */
export type Piece = Uint8Array | string;

/** A running module. @internal */
export class Module {
  readonly #exports: Exports;

  private constructor(exports: Exports) {
    this.#exports = exports;
  }

  /** Starts a module. `nextNumber` returns the numbers for its objects. */
  static async start(
    compiled: WebAssembly.Module,
    nextNumber: () => number,
    sockets: Sockets,
    log: Sink,
  ): Promise<Module> {
    const bytes = (address: number, length: number): Uint8Array =>
      new Uint8Array(exports.memory.buffer, address, length);
    const text = (address: number, length: number): string =>
      decoder.decode(bytes(address, length));
    const host = {
      now_ms: nowMs,
      unix_time_ms: () => Date.now(),
      random: () => Math.random(),
      next_number: nextNumber,
      dial: (socket: number, address: number, length: number) => {
        sockets.dial(socket, text(address, length));
      },
      // This copies the bytes, because not every runtime does so immediately, as it should.
      send: (socket: number, address: number, length: number) => {
        sockets.send(socket, new Uint8Array(bytes(address, length)));
      },
      close: (socket: number) => {
        sockets.close(socket);
      },
      write_log: (level: number, target: number, size: number, address: number, length: number) => {
        log(level, text(target, size), text(address, length));
      },
    };
    const instance = await WebAssembly.instantiate(compiled, { host });
    const exports = instance.exports as unknown as Exports;
    exports.start_up();
    return new Module(exports);
  }

  /** Starts a module at once, for conversions only: it has no clock, sockets or log. */
  static startOffline(compiled: WebAssembly.Module): Module {
    const names = WebAssembly.Module.imports(compiled).map(({ name }) => name);
    const refuse = (): never => {
      throw new Error('a conversion has called the host');
    };
    const host = Object.fromEntries(names.map((name) => [name, refuse]));
    return new Module(new WebAssembly.Instance(compiled, { host }).exports as unknown as Exports);
  }

  /** The size of its memory, which never shrinks. */
  get memoryBytes(): number {
    return this.#exports.memory.buffer.byteLength;
  }

  /** Allocates memory that the next function takes ownership of. */
  #room(bytes: number): Uint8Array {
    const address = this.#exports.allocate(bytes);
    if (address === 0) {
      throw new LimitExceededError(`the module cannot allocate ${bytes} bytes`);
    }
    return new Uint8Array(this.#exports.memory.buffer, address, bytes);
  }

  #pass(bytes: Uint8Array): Passed {
    const room = this.#room(bytes.length);
    room.set(bytes);
    return [room.byteOffset, room.length];
  }

  /**
   * Writes a message for the next function. Throws {@link LimitExceededError} if it is too large.
   */
  write(numbers: readonly U64[], pieces: readonly Piece[] = []): Passed {
    const parts = pieces.map((piece) =>
      typeof piece === 'string' ? encoder.encode(piece) : piece,
    );
    const head = WORD + WORD * numbers.length + HALF * parts.length;
    const bytes = parts.reduce((sum, part) => sum + part.length, head);
    const room = this.#room(bytes);
    const view = new DataView(room.buffer, room.byteOffset, head);
    view.setUint32(0, numbers.length, true);
    view.setUint32(HALF, parts.length, true);
    let at = WORD;
    for (const number of numbers) {
      view.setBigUint64(at, BigInt(number), true);
      at += WORD;
    }
    for (const part of parts) {
      view.setUint32(at, part.length, true);
      at += HALF;
    }
    for (const part of parts) {
      room.set(part, at);
      at += part.length;
    }
    return [room.byteOffset, bytes];
  }

  start(operation: number, tag: number, message: Passed): void {
    this.#exports.start(operation, tag, ...message);
  }

  ask(name: Immediate, message: Passed): Answer {
    return this.#answer(this.#exports[name](...message));
  }

  /** Returns the next completed operation. */
  nextDone(): Answer | undefined {
    const address = this.#exports.next_done();
    return address === 0 ? undefined : this.#answer(address);
  }

  #answer(address: number): Answer {
    const memory = this.#exports.memory.buffer;
    const record = new BigUint64Array(memory, address, RECORD_BYTES / WORD);
    const [payload = 0, bytes = 0, more = 0, moreBytes = 0] = new Uint32Array(
      memory,
      address + RECORD_BYTES,
      4,
    );
    return {
      record,
      payload: new Message(memory, payload, bytes),
      more: new Message(memory, more, moreBytes),
    };
  }

  cancel(tag: number): void {
    this.#exports.cancel(tag);
  }

  letGo(handle: U64): void {
    this.#exports.let_go(Number(handle));
  }

  connected(socket: number): void {
    this.#exports.connected(socket);
  }

  received(socket: number, bytes: Uint8Array): void {
    this.#exports.received(socket, ...this.#pass(bytes));
  }

  disconnected(socket: number, why: string): void {
    this.#exports.disconnected(socket, ...this.#pass(encoder.encode(why)));
  }

  tick(): void {
    this.#exports.tick();
  }

  /** Returns how long the module can wait until the next tick. */
  waitMs(): number {
    return this.#exports.next_wake_ms() - nowMs();
  }

  setLogLevel(level: number): void {
    this.#exports.set_log_level(level);
  }
}

function read(url: URL): Promise<BufferSource | Response> {
  return url.protocol === 'file:' ? readFile(url) : fetch(url);
}

/** Compiles a module, by default the package's own. @internal */
export async function compile(source?: ModuleSource): Promise<WebAssembly.Module> {
  // Bundlers recognise this expression, and include the file.
  const input = source ?? new URL('./kimberlite.wasm', import.meta.url);
  if (input instanceof WebAssembly.Module) {
    return input;
  }
  // Under jsdom, `instanceof` fails for Node's URL, and Jest has no Response.
  const bytes = 'href' in input ? await read(input) : input;
  if (!('ok' in bytes)) {
    return WebAssembly.compile(bytes);
  }
  if (!bytes.ok) {
    throw new Error(`the server responded to ${bytes.url} with ${bytes.status}`);
  }
  // Compiling during the download requires a header that not every server sends.
  return bytes.headers.get('content-type') === 'application/wasm'
    ? WebAssembly.compileStreaming(bytes)
    : WebAssembly.compile(await bytes.arrayBuffer());
}

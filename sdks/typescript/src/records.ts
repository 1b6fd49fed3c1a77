/** Encodes the arguments of administrative calls, and decodes their results. @internal */

import { FIELD_BYTES, FIELD_NUMBER } from './generated-abi.js';
import { addon } from './addon.js';
import { list, text, u64, wrongType } from './arguments.js';
import { TextEncoder } from './builtins.js';
import type { Caller } from './caller.js';
import { checked } from './failures.js';
import type { U64 } from './native.js';
import { type Buffer, room } from './platform.js';
import { counted, queue } from './queue.js';
import type { CallOptions } from './types.js';

/** A field's size without its name and its bytes. */
const FIELD_HEADER = 10;

/** The key of the client's method that runs a call, which users should not see. @internal */
export const INVOKE = Symbol('invoke');

type Field = readonly [name: string, value: U64 | Uint8Array];

const viewOf = (bytes: Buffer): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

function encode(fields: readonly Field[]): Buffer {
  const sizeOf = ([name, value]: Field): number =>
    FIELD_HEADER + name.length + (typeof value === 'object' ? value.length : 0);
  const record = room(fields.reduce((sum, field) => sum + sizeOf(field), 0));
  const view = viewOf(record);
  let at = 0;
  for (const [name, value] of fields) {
    const isBytes = typeof value === 'object';
    record[at] = record.write(name, at + 1);
    at += name.length + FIELD_HEADER;
    record[at - 9] = isBytes ? FIELD_BYTES : FIELD_NUMBER;
    view.setBigUint64(at - 8, BigInt(isBytes ? value.length : value), true);
    if (isBytes) {
      record.set(value, at);
      at += value.length;
    }
  }
  return record;
}

/** Reads a record's fields in order. Those that the library lacks are empty. @internal */
export class RecordReader {
  readonly #view: DataView;
  #at = 0;

  constructor(private readonly record: Buffer) {
    this.#view = viewOf(record);
  }

  big(): bigint {
    const nameLength = this.record[this.#at];
    if (nameLength === undefined) {
      return 0n;
    }
    this.#at += nameLength + FIELD_HEADER;
    return this.#view.getBigUint64(this.#at - 8, true);
  }

  exact(): U64 {
    const value = this.big();
    return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
  }

  number(): number {
    return counted(this.exact());
  }

  data(): Buffer {
    const length = this.number();
    this.#at += length;
    return this.record.subarray(this.#at - length, this.#at);
  }

  text(): string {
    return this.data().toString();
  }

  nested(): RecordReader {
    return new RecordReader(this.data());
  }

  elements<T>(read: (reader: RecordReader) => T): T[] {
    const elements: T[] = [];
    while (this.#at < this.record.length) {
      elements.push(read(this));
    }
    return elements;
  }
}

/** A call and its arguments. The library validates their values. @internal */
export class Invocation {
  readonly #fields: Field[] = [];

  /** `target` is the stream for the call's span. */
  constructor(
    private readonly call: number,
    private readonly target?: U64 | string,
  ) {}

  number(key: string, value: U64, name = key): void {
    this.#fields.push([key, u64(value, name)]);
  }

  flag(key: string, value: boolean, name = key): void {
    // A null dryRun must not start a real run.
    if (typeof value !== 'boolean') {
      throw wrongType(name, 'a boolean', value);
    }
    this.#fields.push([key, Number(value)]);
  }

  text(key: string, value: string, name = key): void {
    this.#fields.push([key, new TextEncoder().encode(text(value, name))]);
  }

  stream(key: string, value: U64 | string, name = key): void {
    if (typeof value === 'string') {
      this.text('stream_name', value, name);
    } else {
      this.number(key, value, name);
    }
  }

  numbers(key: string, values: readonly U64[], name = key): void {
    this.#fields.push([key, encode(list(values, name, u64).map((value) => ['', value]))]);
  }

  texts(key: string, values: readonly string[], name = key): void {
    const utf8 = new TextEncoder();
    this.#fields.push([key, encode(list(values, name, text).map((one) => ['', utf8.encode(one)]))]);
  }

  run(name: string, caller: Caller, options: CallOptions): Promise<RecordReader> {
    const record = encode(this.#fields);
    return caller.run(
      name,
      this.target,
      (client, timeoutMs, tag) => queue.invoke(client, this.call, record, timeoutMs, tag),
      (answer) => new RecordReader(answer.payload as Buffer),
      options,
    );
  }

  runOffline(): RecordReader {
    return new RecordReader(checked(addon.invokeOffline(this.call, encode(this.#fields))));
  }
}

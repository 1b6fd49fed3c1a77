/**
 * Converts arguments for the library, which checks their values; only their types are checked here.
 * @internal
 */

import { ANY_OFFSET } from './generated-abi.js';
import type { AppendKey } from './error-base.js';
import {
  type DataClass,
  InvalidArgumentError,
  InvalidDataClassError,
  InvalidUtf8Error,
} from './generated.js';
import type { NativeKey, NativeParam, U64 } from './native.js';
import type { Param, Params } from './types.js';

const U64_END = 2n ** 64n;
const I64_END = 2n ** 63n;

function kindOf(value: unknown): string {
  if (value === null) {
    return 'null';
  }
  if (typeof value !== 'object') {
    return typeof value;
  }
  // Not every object has a constructor.
  const { constructor } = value as { constructor?: { name: string } };
  return constructor?.name ?? 'object';
}

/** Returns the error for an argument of the wrong type. @internal */
export function wrongType(name: string, wanted: string, value: unknown): TypeError {
  return new TypeError(`${name} must be ${wanted}, not ${kindOf(value)}`);
}

/** Checks an optional boolean. @internal */
export function flag(value: boolean | undefined, name: string): boolean {
  const given: unknown = value ?? false;
  if (typeof given !== 'boolean') {
    throw wrongType(name, 'a boolean', value);
  }
  return given;
}

/** Like {@link u64}, for a value that JSON may have turned from a bigint into digits. @internal */
export function storedU64(value: U64 | string, name: string): U64 {
  const isDigits = typeof value === 'string' && /^\d{1,20}$/.test(value);
  return u64(isDigits ? BigInt(value) : (value as U64), name);
}

/** Checks an unsigned 64-bit number. @internal */
export function u64(value: U64, name: string): U64 {
  if (typeof value === 'number') {
    if (Number.isSafeInteger(value) && value >= 0) {
      return value;
    }
    const exact = Number.isInteger(value) && value > 0;
    const hint = exact ? 'a number cannot hold it exactly: use a bigint' : 'it must be 0 or more';
    throw new InvalidArgumentError(`${name} is ${value}; ${hint}`);
  }
  if (typeof value !== 'bigint') {
    throw wrongType(name, 'a number or a bigint', value);
  }
  if (value < 0n || value >= U64_END) {
    throw new InvalidArgumentError(`${name} is ${value}; it must fit into 64 unsigned bits`);
  }
  return value;
}

/** The last nanosecond of a date, so that an event's own time includes the event. @internal */
export function lastNanosecond(date: Date, name: string): bigint {
  const milliseconds = date.getTime();
  if (Number.isNaN(milliseconds)) {
    throw new InvalidArgumentError(`${name} is an invalid Date`);
  }
  return BigInt(milliseconds) * 1_000_000n + 999_999n;
}

/**
 * Converts the position or time at which a read ends. The library takes 0 for unset, so a given 0
 * becomes 1, which is also before all events. @internal
 */
export function past(
  asOf: U64 | Date | undefined,
  asOfTimeNs: bigint | undefined,
): { asOf: U64; asOfTimeNs: U64 } {
  const given = (value: U64 | undefined, name: string): U64 =>
    value === undefined ? 0 : u64(value, name) || 1;
  if (typeof asOf !== 'object' || Object.prototype.toString.call(asOf) !== '[object Date]') {
    const position = given(asOf as U64 | undefined, 'asOf');
    return { asOf: position, asOfTimeNs: given(asOfTimeNs, 'asOfTimeNs') };
  }
  if (asOfTimeNs !== undefined) {
    throw new InvalidArgumentError('pass only one of asOf and asOfTimeNs');
  }
  const nanoseconds = lastNanosecond(asOf, 'asOf');
  return { asOf: 0, asOfTimeNs: given(nanoseconds > 0n ? nanoseconds : 0n, 'asOf') };
}

/** Checks a deadline; 0 means the client's. @internal */
export function deadline(timeoutMs: number | undefined): U64 {
  if (timeoutMs === undefined) {
    return 0;
  }
  if (timeoutMs === 0) {
    throw new InvalidArgumentError('timeoutMs is 0; it must be at least 1, or omitted');
  }
  return u64(timeoutMs, 'timeoutMs');
}

/** Checks a text. @internal */
export function text(value: string, name: string): string {
  if (typeof value !== 'string') {
    throw wrongType(name, 'a string', value);
  }
  if (!value.isWellFormed()) {
    throw new InvalidUtf8Error(`${name} contains half of a surrogate pair, which is not valid`);
  }
  return value;
}

/** Checks a stream's name or id. @internal */
export function nameOrId(stream: string | U64): string | U64 {
  if (typeof stream === 'string') {
    return text(stream, 'stream');
  }
  if (typeof stream !== 'number' && typeof stream !== 'bigint') {
    throw wrongType('stream', 'a name or a streamId', stream);
  }
  return u64(stream, 'streamId');
}

/**
 * Checks the stream of a read or an append. An id from a URL or JSON often arrives as a string,
 * and must not select another stream with that name. @internal
 */
export function targetStream(stream: string | U64): string | U64 {
  if (typeof stream === 'string' && /^\d+$/.test(stream)) {
    throw new TypeError('a string of digits is ambiguous; pass the streamId as a number');
  }
  return nameOrId(stream);
}

/** Checks that a data class is a number below `end`. @internal */
export function dataClassOf(value: DataClass, name: string, end = 256): DataClass {
  if (!Number.isInteger(value)) {
    throw wrongType(name, 'a DataClass', value);
  }
  if (value < 0 || value >= end) {
    throw new InvalidDataClassError(`${name} is ${String(value)}; use a DataClass`);
  }
  return value;
}

/** Checks the expected offset of an append, which may have none. @internal */
export function expectedOffsetOf(value: U64 | undefined, name: string): U64 {
  if (value === ANY_OFFSET) {
    throw new InvalidArgumentError(`${name} is 2^64 - 1, but no stream is that long`);
  }
  return value === undefined ? ANY_OFFSET : u64(value, name);
}

/** Checks a key. Without one the call would be a new append, which might happen twice. @internal */
export function keyOf(key: AppendKey): NativeKey {
  if (typeof key !== 'object' || (key as unknown) === null) {
    throw wrongType('key', 'the appendKey of an error', key);
  }
  return [storedU64(key.producerId, 'producerId'), storedU64(key.sequence, 'sequence')];
}

/** Checks that a value is an array, and converts each element, also those it lacks. @internal */
export function list<T, U>(
  values: readonly T[],
  name: string,
  convert: (value: T, name: string) => U,
): U[] {
  const unchecked: unknown = values;
  if (!Array.isArray(unchecked)) {
    throw wrongType(name, 'an array', unchecked);
  }
  // Array.from is several times slower, and map skips holes.
  const converted: U[] = [];
  for (const value of values) {
    converted.push(convert(value, `${name}[${converted.length}]`));
  }
  return converted;
}

/** Converts the parameters of a statement to types that the library supports. @internal */
export function parameters(values: Params): readonly NativeParam[] {
  if (Array.isArray(values)) {
    return values.map((value: Param, index) => parameter(value, `params[${index}]`));
  }
  if (Object.prototype.toString.call(values) !== '[object Object]') {
    throw wrongType('params', 'an array or a plain object', values);
  }
  return Object.entries(values).flatMap(([name, value]): NativeParam[] => [
    [text(name, 'a key of params')],
    parameter(value, `params.${name}`),
  ]);
}

function parameter(value: Param, name: string): NativeParam {
  switch (typeof value) {
    case 'number':
    case 'boolean':
      return value;
    case 'string':
      return text(value, name);
    case 'bigint':
      if (value < -I64_END || value >= I64_END) {
        throw new InvalidArgumentError(`${name} does not fit into SQL's 64-bit integers`);
      }
      return value;
    default:
      return value === null ? null : object(value, name);
  }
}

/**
 * Converts an object to a parameter; the check of its type also works for objects of other realms.
 */
function object(value: Date | ArrayBuffer | ArrayBufferView, name: string): NativeParam {
  if (ArrayBuffer.isView(value)) {
    return value instanceof Uint8Array
      ? value
      : new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  }
  switch (Object.prototype.toString.call(value)) {
    case '[object Date]':
      return timeOf(value as Date, name);
    case '[object ArrayBuffer]':
      return new Uint8Array(value as ArrayBuffer);
    case '[object Array]':
    case '[object Set]':
      throw new TypeError(
        `${name} is a list, but a parameter is one value: write ` +
          'IN (SELECT value FROM json_each(?)) and pass JSON.stringify([...list])',
      );
    case '[object Object]':
      throw new TypeError(
        `${name} is an object; SQL takes JSON as text: pass JSON.stringify(…) of it`,
      );
    default:
      throw wrongType(name, 'null, a boolean, number, bigint, string, Date or Uint8Array', value);
  }
}

/** Formats a time so that SQL can compare it with the column `timestamp`. */
function timeOf(value: Date, name: string): NativeParam {
  if (Number.isNaN(value.getTime())) {
    throw new InvalidArgumentError(`${name} is an invalid Date`);
  }
  return value.toISOString();
}

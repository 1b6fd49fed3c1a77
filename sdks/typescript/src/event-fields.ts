/** Declarations of the fields whose types JSON does not record. */

import { FieldError, type Json, type Path, isRecord, printsAsNumber } from './event-json.js';
import { type Aliases, isCapitalized, isSeparated, rename } from './event-names.js';

/**
 * How a value of type `T` is read from JSON. `null` and absent fields are left as they are.
 *
 * - `'bigint'`: an integer of any size.
 * - `'number'`: a number, even beyond 2^53.
 * - `'date'`: a `Date`, from an RFC 3339 time in whole milliseconds.
 * - `'truncatedDate'`: a `Date`, without any digits after the milliseconds, which Python writes.
 *   To keep them, give the field the type `string`.
 * - `'bytes'`: a `Uint8Array`, from Base64.
 * - `'json'`: the stored value. This declares only the field's name.
 * - `[item]`: an array.
 * - `{ name: field }`: an object with these fields, and possibly others.
 * - `{ '*': value }`: an object that is used as a map.
 */
export type FieldDeclaration<T> =
  | 'json'
  | (T extends bigint
      ? 'bigint'
      : T extends number
        ? 'number'
        : T extends Date
          ? 'date' | 'truncatedDate'
          : T extends Uint8Array
            ? 'bytes'
            : T extends readonly (infer Item)[]
              ? readonly [FieldDeclaration<Item>]
              : T extends object
                ? { readonly [Name in keyof T]?: FieldDeclaration<T[Name]> }
                : never);

/** A checked declaration. Undefined stands for a value that is not declared. @internal */
export type Shape =
  | { convert: (value: unknown) => unknown; expected: string }
  | { items: Shape }
  | { values: Shape }
  | { fields: ReadonlyMap<string, Shape>; names: ReadonlySet<string> }
  | 'json'
  | undefined;

const TIME =
  /^(\d{4}-\d\d-\d\d)T((?:[01]\d|2[0-3]):\d\d:\d\d)(?:\.(\d{1,3})(\d*))?(Z|[+-]\d\d:\d\d)$/;

function toDate(value: unknown, truncates = false): Date | undefined {
  const [, day, time, fraction = '', finer = '', zone] =
    TIME.exec(typeof value === 'string' ? value.toUpperCase() : '') ?? [];
  const date = new Date(`${day ?? ''}T${time ?? ''}.${fraction.padEnd(3, '0')}${zone ?? ''}`);
  // Date moves February 30 to March.
  const exists = day && !Number.isNaN(+date) && new Date(day).toISOString().startsWith(day);
  return exists && (truncates || !/[1-9]/.test(finer)) ? date : undefined;
}

function toBytes(value: unknown): Uint8Array | undefined {
  if (isRecord(value) && value['type'] === 'Buffer' && Array.isArray(value['data'])) {
    const isByte = (item: unknown): boolean => typeof item === 'number' && item === (item & 255);
    return value['data'].every(isByte) ? Uint8Array.from(value['data'] as number[]) : undefined;
  }
  if (typeof value !== 'string' || value.length % 4 !== 0 || !/^[A-Za-z\d+/]*={0,2}$/.test(value)) {
    return undefined;
  }
  return Uint8Array.from(atob(value), (character) => character.charCodeAt(0));
}

const toBigint = (value: unknown): bigint | undefined =>
  typeof value === 'bigint' || Number.isSafeInteger(value) ? BigInt(value as number) : undefined;

const toNumber = (value: unknown): number | undefined =>
  Number.isFinite(value) || (typeof value === 'bigint' && printsAsNumber(value))
    ? Number(value)
    : undefined;

const WHOLE_MS =
  "an RFC 3339 time in whole milliseconds. Read a finer one as a string, or as 'truncatedDate'";

const KINDS = new Map<unknown, Shape>([
  ['bigint', { convert: toBigint, expected: 'an integer' }],
  ['number', { convert: toNumber, expected: 'a number that JavaScript can represent' }],
  ['date', { convert: toDate, expected: WHOLE_MS }],
  ['truncatedDate', { convert: (value) => toDate(value, true), expected: 'an RFC 3339 time' }],
  ['bytes', { convert: toBytes, expected: 'Base64' }],
  ['json', 'json'],
]);

/** Checks a declaration, which is called `name` in errors. @internal */
export function shapeOf(declaration: unknown, name: string): Shape {
  if (Array.isArray(declaration) && declaration.length === 1) {
    return { items: shapeOf(declaration[0], `${name}[0]`) };
  }
  if (isRecord(declaration)) {
    const names = new Set(Object.keys(declaration));
    const fields = new Map([...names].map((n) => [n, shapeOf(declaration[n], `${name}.${n}`)]));
    if (!names.has('*')) {
      return { fields, names };
    }
    if (names.size === 1) {
      return { values: fields.get('*') };
    }
  } else if (KINDS.has(declaration)) {
    return KINDS.get(declaration);
  }
  throw new TypeError(
    `${name} must be one of ${[...KINDS.keys()].join(', ')}, [item], { field } or { '*': value }`,
  );
}

function shapeAt(shape: Shape, key: string | number): Shape {
  if (typeof shape !== 'object' || 'convert' in shape) {
    return shape;
  }
  if ('fields' in shape) {
    return shape.fields.get(String(key));
  }
  return 'items' in shape ? shape.items : shape.values;
}

/**
 * Renames and converts the declared fields of parsed JSON, in place. Any other `bigint` becomes a
 * number if `isNumber` accepts it.
 *
 * @internal
 */
export function restore(
  value: unknown,
  shape: Shape,
  isNumber: (integer: bigint) => boolean,
  path: (string | number)[] = [],
): unknown {
  if (typeof shape === 'object' && value !== null) {
    if ('convert' in shape) {
      const converted = shape.convert(value);
      if (converted === undefined) {
        throw new FieldError(path, `is not ${shape.expected}`);
      }
      return converted;
    }
    if ('items' in shape ? !Array.isArray(value) : !isRecord(value)) {
      throw new FieldError(path, `is not an ${'items' in shape ? 'array' : 'object'}`);
    }
    if ('names' in shape) {
      rename(value as Json, shape.names, path);
    }
  }
  if (typeof value === 'object' && value !== null) {
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      path.push(key);
      (value as Json)[key] = restore((value as Json)[key], shapeAt(shape, key), isNumber, path);
      path.pop();
    }
  }
  return typeof value === 'bigint' && isNumber(value) ? Number(value) : value;
}

/**
 * Adds aliases for the keys that are not declared. An inner object may be a map, so a capitalized
 * key counts as a field only if the event's own fields are capitalized. Renaming a map's keys would
 * change data, so it requires the object to be declared.
 *
 * @internal
 */
export function addAliases(root: Json, rootShape: Shape, aliases: Aliases): void {
  const hasCapitals = Object.keys(root).some(isCapitalized);
  const path: (string | number)[] = [];
  const visitAt = (key: string | number, value: unknown, shape: Shape): void => {
    path.push(key);
    visit(value, shape);
    path.pop();
  };
  const visit = (value: unknown, shape: Shape): void => {
    if (typeof value !== 'object' || shape === 'json') {
      return;
    }
    if (Array.isArray(value)) {
      for (const [index, item] of value.entries()) {
        visitAt(index, item, shapeAt(shape, 0));
      }
    } else if (isRecord(value)) {
      for (const key of Object.keys(value)) {
        const inner = shapeAt(shape, key);
        visitAt(key, value[key], inner);
        const isField = value === root || shape !== undefined;
        if (!inner && (isField || hasCapitals || isSeparated(key))) {
          aliases.add(value, key, path, isField);
        }
      }
    }
  };
  visit(root, rootShape);
}

/** Returns a path such as `owner.tags[2]`, with `*` for each key that may be data. @internal */
export function pathText(path: Path, root: Shape): string {
  let text = '';
  let shape = root;
  for (const key of path) {
    const isMap = typeof shape === 'object' && 'values' in shape;
    const isName = !isMap && /^[\p{L}_$][\p{L}_$-]{0,63}\d{0,2}$/u.test(String(key));
    text += typeof key === 'number' ? `[${key}]` : `${text && '.'}${isName ? key : '*'}`;
    shape = shapeAt(shape, key);
  }
  return text;
}

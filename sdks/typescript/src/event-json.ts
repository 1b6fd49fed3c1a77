/** Reads and writes the JSON of typed events without rounding, and compares values. @internal */

/** @internal */
export type Json = Record<string, unknown>;

/** The keys and indices that lead to a value. @internal */
export type Path = readonly (string | number)[];

/** A problem with one field. The message continues a sentence about it, without data. @internal */
export class FieldError extends Error {
  constructor(
    readonly path: Path,
    problem: string,
  ) {
    super(problem);
  }
}

/** Returns the built-in class of a value from any realm, such as `Date`. */
const kindOf = (value: unknown): string =>
  Object.prototype.toString.call(value).slice('[object '.length, -1);

/** Whether a value is an object that only has data, so that it needs no class. @internal */
export function isRecord(value: unknown): value is Json {
  if (typeof value !== 'object' || value === null) {
    return false;
  }
  const parent = Object.getPrototypeOf(value) as object | null;
  if (parent === Object.prototype || parent === null || Object.getPrototypeOf(parent) === null) {
    return true;
  }
  return Reflect.ownKeys(parent).every((key) => key === 'constructor') && isRecord(parent);
}

/**
 * Whether a predicate holds for a value or anything in its arrays and records. A record with
 * `toJSON` counts as one value.
 *
 * @internal
 */
export function contains(value: unknown, predicate: (item: unknown) => boolean): boolean {
  if (Array.isArray(value)) {
    // Unlike `some`, `findIndex` visits holes.
    return value.findIndex((item) => contains(item, predicate)) >= 0;
  }
  if (!isRecord(value) || value['toJSON'] !== undefined) {
    return predicate(value);
  }
  for (const key in value) {
    if (value[key] !== undefined && contains(value[key], predicate)) {
      return true;
    }
  }
  return false;
}

/** Whether a value is anything but a string, boolean, null or safe number. */
const isSpecial = (value: unknown): boolean =>
  typeof value === 'number'
    ? !(Math.abs(value) <= Number.MAX_SAFE_INTEGER)
    : typeof value !== 'string' && typeof value !== 'boolean' && value !== null;

/** Whether `JSON.stringify` certainly preserves a value. @internal */
export function isPlain(value: unknown): boolean {
  try {
    return !contains(value, isSpecial);
  } catch {
    // A cycle overflows the stack. The slower writer names the field.
    return false;
  }
}

/** Whether an integer has the digits that JavaScript writes for some number. @internal */
export const printsAsNumber = (value: bigint): boolean => String(Number(value)) === String(value);

/** Whether a number has exactly the value and the digits of an integer. @internal */
export const fitsNumber = (value: bigint): boolean =>
  printsAsNumber(value) && BigInt(Number(value)) === value;

/** Whether parsed JSON has only safe numbers, and only keys that `knows` accepts. @internal */
export function isOrdinary(json: unknown, knows: (key: string) => boolean): boolean {
  if (typeof json !== 'object') {
    return !isSpecial(json);
  }
  if (Array.isArray(json)) {
    return json.every((item) => isOrdinary(item, knows));
  }
  for (const key in json) {
    if (!knows(key) || !isOrdinary((json as Json)[key], knows)) {
      return false;
    }
  }
  return true;
}

const LONG_INTEGER = /[:,[\s]-?\d{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|[-\d][-+.\deE]*/g;

/** Whether JSON may contain an integer beyond 2^53. @internal */
export const mayRound = (text: string): boolean => LONG_INTEGER.test(text);

/** Replaces each integer beyond 2^53 in the parsed `text` with a `bigint`. @internal */
export function withExactIntegers(rounded: Json, text: string): unknown {
  // Some browsers hide the source of a number from a reviver, so a second parse reads the digits.
  const quoted = text.replace(STRING_OR_NUMBER, (token) =>
    /^-?\d{16,}$/.test(token) ? `"${token}"` : token,
  );
  return withDigits(rounded, JSON.parse(quoted));
}

function withDigits(value: unknown, quoted: unknown): unknown {
  if (typeof value === 'number' && typeof quoted === 'string' && !Number.isSafeInteger(value)) {
    // The time to convert digits grows faster than their count.
    if (!Number.isFinite(value)) {
      throw new FieldError([], 'has an integer of more than 308 digits');
    }
    return BigInt(quoted);
  }
  if (typeof value === 'object' && value !== null) {
    for (const [key, item] of Object.entries(value)) {
      (value as Json)[key] = withDigits(item, (quoted as Json)[key]);
    }
  }
  return value;
}

function base64(bytes: Uint8Array): string {
  let text = '';
  for (let start = 0; start < bytes.length; start += 8192) {
    text += String.fromCharCode(...bytes.subarray(start, start + 8192));
  }
  return btoa(text);
}

/** Returns what represents a value in JSON, without converting the values inside it. */
function represent(value: unknown, buffers: BufferFormat): unknown {
  const { toJSON } = (value ?? {}) as { toJSON?: unknown };
  const kind = kindOf(value);
  if (kind === 'Uint8Array' && (buffers === 'base64' || toJSON === undefined)) {
    return base64(value as Uint8Array);
  }
  if (typeof toJSON === 'function') {
    return toJSON.call(value);
  }
  if (kind === 'Map') {
    return Object.fromEntries(value as Map<string, unknown>);
  }
  return kind === 'Set' ? [...(value as Set<unknown>)] : value;
}

/** How a `Buffer` is written. Some validators expect the result of its `toJSON`. @internal */
export type BufferFormat = 'base64' | 'toJSON';

/** Like `JSON.stringify`, but also writes a `bigint`, bytes, a `Map` and a `Set`. @internal */
export function stringify(root: unknown, buffers: BufferFormat): string {
  const path: (string | number)[] = [];
  const ancestors = new Set<unknown>();
  const writeAt = (key: string | number, item: unknown): string | undefined => {
    path.push(key);
    const text = write(item);
    path.pop();
    return text;
  };
  const write = (original: unknown): string | undefined => {
    const value = represent(original, buffers);
    if (typeof value === 'bigint') {
      return String(value);
    }
    if (typeof value === 'number' && isSpecial(value)) {
      if (!Number.isFinite(value)) {
        throw new FieldError(path, 'is not finite');
      }
      // Padded with zeros, the digits would be read as a different integer.
      const isExact = Math.abs(value) >= 1e21 || String(BigInt(value)) === String(value);
      return isExact ? String(value) : value.toExponential();
    }
    if (typeof value !== 'object' || value === null) {
      return JSON.stringify(value);
    }
    if (ancestors.has(original) || !(Array.isArray(value) || kindOf(value) === 'Object')) {
      throw new FieldError(path, 'contains itself, or has a class that JSON cannot represent');
    }
    ancestors.add(original);
    const parts = Array.isArray(value)
      ? Array.from(value, (item, index) => writeAt(index, item) ?? 'null')
      : Object.entries(value).flatMap(([key, item]) => {
          const text = writeAt(key, item);
          return text === undefined ? [] : `${JSON.stringify(key)}:${text}`;
        });
    ancestors.delete(original);
    return Array.isArray(value) ? `[${parts.join()}]` : `{${parts.join()}}`;
  };
  return write(root) ?? 'null';
}

/** Returns what identifies an instance in addition to its JSON, which may omit or mask fields. */
function stateOf(instance: object): unknown {
  if (['Map', 'Set'].includes(kindOf(instance))) {
    return [...(instance as Iterable<unknown>)];
  }
  try {
    // The fields of a date library's instances include caches, but their number does not.
    const primitive: unknown = instance.valueOf();
    return typeof primitive === 'object' ? { ...instance } : primitive;
  } catch {
    // Temporal's classes reject `valueOf`.
    return { ...instance };
  }
}

/** Fake timers replace `Date` with a class of another name. */
const classOf = ({ constructor }: object): string =>
  constructor === Date ? 'Date' : constructor.name;

function isSameInstance(before: object, after: unknown): boolean {
  if (kindOf(before) !== kindOf(after) || isRecord(after)) {
    return false;
  }
  if (kindOf(before) === 'Uint8Array') {
    return base64(before as Uint8Array) === base64(after as Uint8Array);
  }
  return (
    classOf(before) === classOf(after as object) &&
    stringify(before, 'base64') === stringify(after, 'base64') &&
    difference(stateOf(before), stateOf(after as object)) === undefined
  );
}

const own = (value: unknown, key: string | number): unknown =>
  Object.hasOwn(Object(value) as object, key) ? (value as Json)[key] : undefined;

/**
 * Returns the path of the first difference. An undefined property equals an absent one.
 *
 * With `validated`, this ignores what a validator did on purpose: it may add and remove properties,
 * and change the values that JSON passed to it unchanged.
 *
 * @internal
 */
export function difference(before: unknown, after: unknown, validated = false): Path | undefined {
  if (before === after || (validated && (typeof before === 'number' || !isSpecial(before)))) {
    return undefined;
  }
  let keys: Iterable<string | number>;
  if (Array.isArray(before)) {
    if (!validated && !(Array.isArray(after) && after.length === before.length)) {
      return [];
    }
    keys = before.keys();
  } else if (isRecord(before)) {
    if (!validated && !isRecord(after)) {
      return [];
    }
    keys = validated
      ? Object.keys(before).filter((key) => before[key] !== undefined)
      : Object.keys(before).concat(Object.keys(after as Json).filter((key) => !own(before, key)));
  } else {
    const isObject = typeof before === 'object' && before !== null;
    return isObject && isSameInstance(before, after) ? undefined : [];
  }
  for (const key of keys) {
    const isRemoved = validated && isRecord(after) && !Object.hasOwn(after, key);
    const path = isRemoved ? undefined : difference(own(before, key), own(after, key), validated);
    if (path) {
      return [key, ...path];
    }
  }
  return undefined;
}

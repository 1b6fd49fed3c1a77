/** Matches the keys that other languages store to the field names of a program. @internal */

import { FieldError, type Json, type Path, isRecord } from './event-json.js';

const fold = (name: string): string =>
  name.replace(/[-_]/g, '').replace(/[A-Z]/g, (letter) => letter.toLowerCase());

function byFold(keys: Iterable<string>): Map<string, string[]> {
  const groups = new Map<string, string[]>();
  for (const key of keys) {
    const name = fold(key);
    const group = groups.get(name) ?? [];
    group.push(key);
    groups.set(name, group);
  }
  return groups;
}

const AMBIGUOUS = 'is ambiguous: several names differ only in case, "_" or "-"';

/** Gives each absent field the key that spells its name differently. @internal */
export function rename(object: Json, names: ReadonlySet<string>, path: Path): void {
  const others = Object.keys(object).filter((key) => !names.has(key));
  if (others.length === 0) {
    return;
  }
  const candidates = byFold(others);
  for (const name of names) {
    const [key, second] = Object.hasOwn(object, name) ? [] : (candidates.get(fold(name)) ?? []);
    if (key !== undefined) {
      if (second !== undefined || !Object.hasOwn(object, key)) {
        throw new FieldError([...path, name], AMBIGUOUS);
      }
      object[name] = object[key];
      Reflect.deleteProperty(object, key);
    }
  }
}

/** Limits the names that are remembered, because they can come from data. */
const MAX_NAMES = 1000;

/** Libraries read these properties to find out what an object is. */
const PROBES = ['then', 'toJSON'];

/** Truncates a deep path, because each value has its own copy. */
const extend = (path: Path, key: string | number): Path =>
  path.length < 32 ? [...path, key] : path;

/** Learns a validator's field names by observing which properties it reads. @internal */
export class NameTracer {
  /** The names that the validator asked for in any object, which are not the keys of a map. */
  readonly names = new Set<string>();
  readonly #folded = new Set<string>();

  constructor(readonly validate: (json: Json) => unknown) {}

  /** Whether a key is known to be a field's name, so that it needs no tracing. */
  readonly knows = (key: string): boolean =>
    this.names.has(key) && this.#folded.size === this.names.size;

  /**
   * Runs the validator on proxies of copies, and renames the keys of `json` to the names that it
   * asked for. Its result is discarded, because it could contain proxies. Returns the path of the
   * last field that it read.
   */
  trace(json: Json): Path {
    const visited: [Json, Set<string>, Path][] = [];
    let last: Path = [];
    const observe = (value: unknown, path: Path): unknown => {
      if (Array.isArray(value)) {
        return value.map((item, index) => observe(item, extend(path, index)));
      }
      if (!isRecord(value)) {
        return value;
      }
      const asked = new Set<string>();
      visited.push([value, asked, path]);
      return proxy(value, (name, item, isNamed) => {
        last = extend(path, name);
        if (isNamed) {
          asked.add(name);
        }
        return observe(item, last);
      });
    };
    try {
      this.validate(observe(json, []) as Json);
    } catch {
      // The run on the renamed JSON decides.
    }
    for (const [object, asked, path] of visited) {
      for (const name of this.names.size < MAX_NAMES ? asked : []) {
        this.names.add(name);
        this.#folded.add(fold(name));
      }
      rename(object, asked, path);
    }
    return last;
  }
}

/**
 * Returns a copy whose keys take the spelling in which they are read. The first read of each name
 * calls `onRead`, which replaces the value. A key that is read after the keys were listed is not
 * named: it belongs to a map, or is being copied.
 */
function proxy(
  object: Json,
  onRead: (name: string, value: unknown, isNamed: boolean) => unknown,
): Json {
  const copy = { ...object };
  const stored = byFold(Object.keys(object));
  const read = new Set<string>();
  let isListed = false;
  const ask = (name: string | symbol): string | symbol => {
    if (typeof name === 'symbol' || read.has(name)) {
      return name;
    }
    const isStored = Object.hasOwn(object, name);
    if (isStored || !(name in object || PROBES.includes(name))) {
      read.add(name);
      const key = isStored ? name : stored.get(fold(name))?.[0];
      const value = onRead(name, key === undefined ? key : object[key], !(isStored && isListed));
      if (key !== undefined) {
        copy[name] = value;
        if (!read.has(key)) {
          Reflect.deleteProperty(copy, key);
        }
      }
    }
    return name;
  };
  return new Proxy(copy, {
    get: (_, name): unknown => Reflect.get(copy, ask(name)),
    has: (_, name) => ask(name) in copy,
    getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(copy, ask(name)),
    ownKeys: () => {
      isListed = true;
      return Reflect.ownKeys(copy);
    },
  });
}

/** Whether a key begins with an ASCII capital. @internal */
export const isCapitalized = (key: string): boolean =>
  key.charCodeAt(0) >= 65 && key.charCodeAt(0) <= 90;

/** Whether a key has several words in snake_case or kebab-case. @internal */
export const isSeparated = (key: string): boolean => /^[a-z][a-z\d]*[-_][a-z]/.test(key);

/** The camelCase name of a key, and the property that forwards to the key. */
type Alias = readonly [name: string, property: PropertyDescriptor];

function createAlias(key: string): Alias | null {
  const words = key.match(/[A-Z]+(?![a-z])\d*|[A-Z]?[^-_A-Z]+/g)?.map(fold) ?? [];
  const capitalize = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);
  const name = words.map((word, index) => (index === 0 ? word : capitalize(word))).join('');
  const property = {
    configurable: true,
    get(this: Json): unknown {
      return this[key];
    },
    set(this: Json, value: unknown): void {
      Object.defineProperty(this, name, { value, enumerable: true, writable: true });
    },
  };
  return isCapitalized(key) || /[^-_][-_][^-_]/.test(key) ? [name, property] : null;
}

const UNDECLARED =
  "has keys that are not in camelCase. Declare it as {} to rename them, or a map as 'json'";

/** Lets programs read keys in camelCase where nothing gives the names of the fields. @internal */
export class Aliases {
  /** Objects that share their accessors also share their hidden class, which keeps them fast. */
  readonly #byKey = new Map<string, Alias | null>();

  /** With `renames`, a key is replaced by its alias. */
  constructor(readonly renames: boolean) {}

  /** Whether a key is known to be in camelCase already. */
  readonly knows = (key: string): boolean => this.#byKey.get(key) === null;

  /** Adds a key's alias. It is not enumerable, so the object compares and copies as before. */
  add(object: Json, key: string, path: Path = [], isField = true): void {
    let alias = this.#byKey.get(key);
    if (alias === undefined) {
      alias = createAlias(key);
      if (this.#byKey.size >= MAX_NAMES) {
        this.#byKey.clear();
      }
      this.#byKey.set(key, alias);
    }
    if (alias === null) {
      return;
    }
    const [name, property] = alias;
    if (this.renames) {
      if (!isField) {
        throw new FieldError(path, UNDECLARED);
      }
      if (Object.hasOwn(object, name)) {
        throw new FieldError([...path, name], AMBIGUOUS);
      }
      object[name] = object[key];
      Reflect.deleteProperty(object, key);
    } else if (!(name in object)) {
      // Unlike Object's function, Reflect's accepts an object that a validator froze.
      Reflect.defineProperty(object, name, property);
    } else if (Object.getOwnPropertyDescriptor(object, name)?.enumerable === false) {
      const get = (): never => {
        throw new TypeError(`the field ${name} ${AMBIGUOUS}`);
      };
      Reflect.defineProperty(object, name, { get });
    }
  }
}

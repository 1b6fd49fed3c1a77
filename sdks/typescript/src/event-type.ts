/** Converts between the data of one event type and its JSON. @internal */

import { type Shape, addAliases, pathText, restore } from './event-fields.js';
import {
  type BufferFormat,
  FieldError,
  type Json,
  type Path,
  contains,
  difference,
  fitsNumber,
  isOrdinary,
  isPlain,
  isRecord,
  mayRound,
  printsAsNumber,
  stringify,
  withExactIntegers,
} from './event-json.js';
import { Aliases, NameTracer } from './event-names.js';

function objectOf(value: unknown): Json {
  if (Object.prototype.toString.call(value) !== '[object Object]') {
    throw new FieldError([], 'is not an object');
  }
  return value as Json;
}

/** Parses an event's data, and restores its declared fields. @internal */
export function parse(text: string, shape?: Shape, isNumber = fitsNumber): Json {
  return complete(objectOf(JSON.parse(text)), text, shape, isNumber);
}

/** Continues {@link parse} after `JSON.parse`, in place. */
function complete(json: Json, text: string, shape: Shape, isNumber = fitsNumber): Json {
  if (mayRound(text)) {
    return restore(withExactIntegers(json, text), shape, isNumber) as Json;
  }
  return shape ? (restore(json, shape, isNumber) as Json) : json;
}

/** Returns the path of the first issue in the error of a library such as Zod or Valibot. */
function issuePath(error: unknown): Path | undefined {
  const { issues } = Object(error) as { issues?: ({ path?: unknown } | undefined)[] };
  const path = issues?.[0]?.path;
  const keyOf = (part: unknown): unknown => (isRecord(part) ? part['key'] : part);
  return Array.isArray(path) ? (path.map(keyOf) as Path) : undefined;
}

const isBigint = (value: unknown): boolean => typeof value === 'bigint';

const CHANGED = 'would be read back as a different value';

/** @internal */
export class EventType {
  readonly #aliases: Aliases;
  readonly #tracer: NameTracer | undefined;

  constructor(
    validate: ((json: Json) => unknown) | null,
    readonly shape: Shape,
    camelCase: boolean,
  ) {
    this.#aliases = new Aliases(camelCase && !validate);
    this.#tracer = validate ? new NameTracer(validate) : undefined;
  }

  /** Returns the data that readers get for stored JSON. */
  read(text: string): Json {
    if (!this.#tracer) {
      const json = objectOf(JSON.parse(text));
      if (this.shape || !isOrdinary(json, this.#aliases.knows)) {
        addAliases(complete(json, text, this.shape), this.shape, this.#aliases);
      }
      return json;
    }
    try {
      return this.#validate(this.#tracer, text, fitsNumber);
    } catch (error) {
      // JSON.stringify pads a large number with zeros, so it looks like an integer that a number
      // would round. A validator that rejects the integer may take the number, but not convert it.
      if (mayRound(text)) {
        const data = this.#validate(this.#tracer, text, printsAsNumber);
        if (!contains(data, isBigint)) {
          return data;
        }
      }
      throw error;
    }
  }

  #validate(tracer: NameTracer, text: string, isNumber: typeof fitsNumber): Json {
    const { validate } = tracer;
    const json = objectOf(JSON.parse(text));
    const isKnown = isOrdinary(json, tracer.knows);
    if (this.shape || !isKnown) {
      complete(json, text, this.shape, isNumber);
    }
    if (!isKnown) {
      tracer.trace(json);
    }
    let result: unknown;
    try {
      result = validate(json);
    } catch (error) {
      const last = tracer.trace(parse(text, this.shape, isNumber));
      const reported = issuePath(error);
      const mask = (key: string | number) =>
        typeof key === 'number' || tracer.names.has(key) ? key : '*';
      throw new FieldError(
        (reported ?? last).map(mask),
        reported || last.length === 0
          ? 'fails validation'
          : 'is the last that the validator read before it failed',
      );
    }
    const data = objectOf(result);
    if (!isKnown) {
      // The validator may pass on objects, or copy fields, that it has not read by name.
      addAliases(json, this.shape, this.#aliases);
      for (const key of data === json ? [] : Object.keys(data)) {
        if (!tracer.names.has(key)) {
          this.#aliases.add(data, key);
        }
      }
    }
    return data;
  }

  /** Returns the JSON to store, and the data that readers get for it. */
  write(data: object): { text: string; decoded: Json } {
    if (!this.#tracer && !this.shape && !this.#aliases.renames && isPlain(data)) {
      const text = JSON.stringify(data);
      return { text, decoded: this.read(text) };
    }
    try {
      return this.#write(data, 'base64');
    } catch (error) {
      try {
        return this.#write(data, 'toJSON');
      } catch {
        throw error;
      }
    }
  }

  /** If the validator changes the data, this stores its result, which it must then preserve. */
  #write(data: object, buffers: BufferFormat, mayChange = true): { text: string; decoded: Json } {
    const text = isPlain(data) ? JSON.stringify(data) : stringify(data, buffers);
    const decoded = this.read(text);
    const changed = difference(data, decoded);
    if (!changed) {
      return { text, decoded };
    }
    const lost = this.#tracer && mayChange ? difference(data, decoded, true) : changed;
    if (lost) {
      throw new FieldError(lost, CHANGED);
    }
    return this.#write(decoded, buffers, false);
  }

  /** Describes why reading or writing failed. Other errors' messages can contain data. */
  explain(error: unknown): string | undefined {
    if (!(error instanceof FieldError)) {
      return undefined;
    }
    const path = pathText(error.path, this.shape);
    return `${path ? `the field ${path}` : 'its data'} ${error.message}`;
  }
}

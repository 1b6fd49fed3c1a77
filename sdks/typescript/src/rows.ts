import { InvalidArgumentError, ValueType } from './generated.js';
import { withJson, withJsonOf } from './json.js';
import type { Answer } from './queue.js';
import type { Position } from './ids.js';
import { type Buffer, isBytes } from './platform.js';
import type { Column, Row, Value } from './types.js';

const TWO_TO_32 = 2 ** 32;
/** Within these bounds of the high half, a number is exact. */
const SAFE_HIGH = 2 ** 21;

/**
 * The rows of a query: an array of objects whose properties are named like the columns. Accessing a
 * name that several columns share throws an error if their values differ; `tuples` has all values.
 * Its additional properties are ignored when it is printed or compared. In JSON, a `bigint` becomes
 * a string with all its digits.
 */
export interface QueryResult<R> extends Array<R> {
  /** The columns in order. */
  readonly columns: readonly Column[];
  /** The position that the result reflects. */
  readonly position: Position;
  /** Each row's values in the order of the columns, for when names are not enough. */
  readonly tuples: Value[][];
}

/** Creates columns from the addon's list of alternating names and types. @internal */
export function columnsOf(texts: readonly string[]): Column[] {
  const columns: Column[] = [];
  for (let index = 0; index < texts.length; index += 2) {
    columns.push({ name: texts[index] ?? '', declaredType: texts[index + 1] ?? '' });
  }
  return columns;
}

/** Returns the index of each column whose name an earlier one has, with the index of that one. */
function repeated(names: readonly string[]): [later: number, first: number][] {
  return names.flatMap((name, index) => {
    const first = names.indexOf(name);
    return first < index ? [[index, first]] : [];
  });
}

const isSame = (a: Value, b: Value): boolean =>
  isBytes(a) && isBytes(b)
    ? a.length === b.length && a.every((byte, index) => byte === b[index])
    : Object.is(a, b);

/**
 * Makes access to repeated names throw an error, because it is unclear which column is meant. In
 * JSON, the row has the last one.
 */
function withoutDoubt(row: Row, names: readonly string[]): Row {
  const fields = { ...row };
  for (const name of names) {
    Object.defineProperty(row, name, {
      get: () => {
        throw new InvalidArgumentError(
          `several columns are called ${JSON.stringify(name)}; give each its own name with AS, ` +
            "or use the result's tuples",
        );
      },
      configurable: true,
      enumerable: true,
    });
  }
  return withJsonOf(row, fields);
}

/** The cells of a result or of a batch, as the library packs them. @internal */
export class Cells {
  readonly #rows: number;
  readonly #halves: Int32Array;
  readonly #integers: BigInt64Array;
  readonly #reals: Float64Array;
  readonly #types: Buffer;
  readonly #heap: Buffer;

  constructor(
    rows: number,
    packed: Buffer,
    readonly columns: readonly Column[],
    readonly position: Position,
    readonly bigints: boolean,
  ) {
    const count = rows * columns.length;
    const { buffer, byteOffset } = packed;
    this.#rows = rows;
    this.#halves = new Int32Array(buffer, byteOffset, 2 * count);
    this.#integers = new BigInt64Array(buffer, byteOffset, count);
    this.#reals = new Float64Array(buffer, byteOffset, count);
    this.#types = packed.subarray(8 * count, 9 * count);
    this.#heap = packed.subarray(9 * count);
  }

  /**
   * Returns a value; for text and bytes, the halves are the position in the heap and the length.
   */
  #value(cell: number): Value {
    const low = (this.#halves[2 * cell] ?? 0) >>> 0;
    const high = this.#halves[2 * cell + 1] ?? 0;
    switch (this.#types[cell]) {
      case ValueType.Int64:
        return this.bigints || high < -SAFE_HIGH || high >= SAFE_HIGH
          ? (this.#integers[cell] ?? 0n)
          : high * TWO_TO_32 + low;
      case ValueType.Float64:
        return this.#reals[cell] ?? 0;
      case ValueType.Bool:
        return low !== 0;
      case ValueType.String:
        return this.#heap.toString('utf8', high >>> 0, (high >>> 0) + low);
      case ValueType.Bytes:
        return this.#heap.subarray(high >>> 0, (high >>> 0) + low);
      default:
        return null;
    }
  }

  /** Returns an object for each row, of the caller's type. */
  rows<R>(): R[] {
    const rows: Row[] = [];
    const names = this.columns.map((column) => column.name);
    // A column called __proto__ would set the object's prototype instead of a property.
    const plain = !names.includes('__proto__');
    const doubled = repeated(names);
    let cell = 0;
    for (let index = 0; index < this.#rows; index += 1) {
      const row: Row = {};
      let hasBigint = false;
      for (const name of names) {
        const value = this.#value(cell);
        hasBigint ||= typeof value === 'bigint';
        if (plain) {
          row[name] = value;
        } else {
          Object.defineProperty(row, name, {
            value,
            configurable: true,
            enumerable: true,
            writable: true,
          });
        }
        cell += 1;
      }
      if (doubled.length > 0) {
        const at = (column: number): Value => this.#value(index * names.length + column);
        const differing = doubled.filter(([later, first]) => !isSame(at(later), at(first)));
        withoutDoubt(
          row,
          differing.map(([later]) => names[later] ?? ''),
        );
      } else if (hasBigint) {
        withJson(row);
      }
      rows.push(row);
    }
    return rows as unknown[] as R[];
  }

  /** Returns the values of each row. */
  tuples(): Value[][] {
    const width = this.columns.length;
    return Array.from({ length: this.#rows }, (_, row) =>
      Array.from({ length: width }, (_unused, column) => this.#value(row * width + column)),
    );
  }
}

/** Creates a result from a response. @internal */
export function resultOf<R>(answer: Answer, bigints: boolean): QueryResult<R> {
  const [packed, columns] = answer.payload as [Buffer, string[]];
  const cells = new Cells(answer.number(0), packed, columnsOf(columns), answer.number(2), bigints);
  const rows = cells.rows<R>();
  Object.defineProperties(rows, {
    columns: { value: cells.columns },
    position: { value: cells.position },
    tuples: { get: () => cells.tuples() },
  });
  return rows as QueryResult<R>;
}

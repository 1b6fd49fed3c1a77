/** Sorts a result by its values, not by their text. */

import type { Value } from '@kimberlite/wasm';
import type { Order } from '../ui/table.js';
import { type Result, isNumber } from './run.js';

/** As in SQL, numbers precede strings, and strings precede bytes. */
type Key = readonly [rank: number, value: number | bigint | Uint8Array];

function compare([rankA, a]: Key, [rankB, b]: Key): number {
  if (rankA !== rankB) return rankA - rankB;
  // These operators compare a number with a bigint exactly, and subtraction cannot.
  // eslint-disable-next-line @typescript-eslint/restrict-comparison-operands -- both are numbers
  if (isNumber(a) || isNumber(b)) return Number(a > b) - Number(a < b);
  const at = a.findIndex((byte, index) => byte !== b[index]);
  return at < 0 ? a.length - b.length : (a[at] ?? 0) - (b[at] ?? -1);
}

/** Keeps the order of equal rows, and puts NULL last in both directions. */
export function sorted({ columns, rows }: Result, { index, isDescending }: Order): Value[][] {
  const encoder = new TextEncoder();
  const scale = columns[index]?.scale;
  const keyOf = (value: Value | undefined): Key => {
    if (value instanceof Uint8Array) return [2, value];
    if (scale === undefined)
      return isNumber(value) ? [0, value] : [1, encoder.encode(String(value))];
    const [whole = '', fraction = ''] = String(value).split('.');
    return [0, BigInt(whole + fraction.padEnd(scale, '0'))];
  };
  const keyed = rows
    .filter((row) => row[index] !== null)
    .map((row) => ({ row, key: keyOf(row[index]) }))
    .sort((a, b) => compare(a.key, b.key) * (isDescending ? -1 : 1));
  return [...keyed.map(({ row }) => row), ...rows.filter((row) => row[index] === null)];
}

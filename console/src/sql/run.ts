/** Runs the user's statement with a bounded result. */

import {
  type Client,
  type Moment,
  type Params,
  QuerySyntaxError,
  type Value,
} from '@kimberlite/wasm';
import { type CsvValue, Decimal, calendarValue } from '../download.js';
import { bytesText, exactTime, time } from '../format.js';
import { limited } from './statement.js';

export const MAX_ROWS = 10_000;

export interface ResultColumn {
  readonly name: string;
  readonly index: number;
  /** The type that DESCRIBE reports. */
  readonly type: string | null;
  /** Whether it has numbers that are not times or booleans, and no other values except NULL. */
  readonly isNumeric: boolean;
  /** For a column of decimals, which arrive as strings: the most digits after a point. */
  readonly scale: number | undefined;
}

export interface Result {
  readonly columns: readonly ResultColumn[];
  readonly rows: readonly Value[][];
  readonly isTruncated: boolean;
  readonly position: number;
  /** The moment that the user asked for, unless that was now. */
  readonly moment?: Moment | undefined;
}

export function isNumber(value: unknown): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint';
}

export function resultColumn(
  name: string,
  index: number,
  type: string | null,
  rows: readonly Value[][],
): ResultColumn {
  const values = rows.map((row) => row[index]).filter((value) => value !== null);
  const digits = /^decimal\b/i.test(type ?? '') ? values.map(String) : undefined;
  const scale = digits?.every((text) => Decimal.PATTERN.test(text))
    ? Math.max(0, ...digits.map((text) => text.split('.')[1]?.length ?? 0))
    : undefined;
  const hasNumbers = scale !== undefined || values.every(isNumber);
  const isNumeric = !/^(timestamp|boolean)/.test(type ?? '') && values.length > 0 && hasNumbers;
  return { name, index, type, isNumeric, scale };
}

export async function run(
  client: Client,
  sql: string,
  params: Params,
  moment: Moment | undefined,
  signal: AbortSignal,
): Promise<Result> {
  const types = await client
    .query<{ type: string | null }>(`DESCRIBE ${sql}`, params, { signal })
    .catch((error: unknown) => {
      // The statement then runs unchanged: it is an EXPLAIN, or its error refers to the user's text.
      if (error instanceof QuerySyntaxError) return undefined;
      throw error;
    });
  const statement = types ? limited(sql, MAX_ROWS + 1) : sql;
  const result = await (moment
    ? client.queryAt(statement, params, moment, { signal })
    : client.query(statement, params, { signal }));
  const rows = result.tuples.slice(0, MAX_ROWS);
  const columns = result.columns.map(({ name }, index) =>
    resultColumn(name, index, types?.[index]?.type ?? null, rows),
  );
  const isTruncated = result.length > MAX_ROWS;
  return { columns, rows, isTruncated, position: result.position, moment };
}

/** Returns a cell, with bytes as a string, and booleans and times as their type says. */
export function cell(row: Value[], column: ResultColumn, maxBytes?: number): CsvValue {
  const { index, type, scale } = column;
  const value = row[index] ?? null;
  if (value instanceof Uint8Array) return bytesText(value, maxBytes);
  if (scale !== undefined && value !== null) return new Decimal(String(value));
  const isCalendar = /^(date|time|datetime|calendar_date)$/.test(type ?? '');
  if (typeof value === 'string' && isCalendar) return calendarValue(value);
  if (!isNumber(value)) return value;
  if (type === 'boolean') return Boolean(value);
  if (type === 'timestamp') return calendarValue(time(Number(value)));
  return type === 'timestamp_ns' && Number.isInteger(Number(value)) ? exactTime(value) : value;
}

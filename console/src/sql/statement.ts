/** What the console needs to know about a statement's text. */

import type { Params } from '@kimberlite/wasm';

const TOKEN =
  /--[^\n]*|\/\*.*?(?:\*\/|$)|(?:'[^']*')+|(?:"[^"]*")+|`[^`]*`|\[[^\]]*\]|\?\d*|[:@]?[\w$\u0080-\uffff]+|\S/gs;

/** A range of the text, in UTF-16 code units. */
export type Span = Readonly<Record<'from' | 'to', number>>;

function tokens(sql: string): (Span & { text: string })[] {
  return [...sql.matchAll(TOKEN)]
    .map(({ 0: text, index }) => ({ text, from: index, to: index + text.length }))
    .filter(({ text }) => !/^(--|\/\*|;)/.test(text));
}

/** Adds a LIMIT to a valid query that has none, so that the server stops early. */
export function limited(sql: string, rows: number): string {
  let depth = 0;
  let end = 0;
  let lastClause = '';
  for (const { text, to } of tokens(sql)) {
    end = to;
    if (text === '(') depth += 1;
    else if (text === ')') depth -= 1;
    else if (depth === 0 && /^(select|values|limit)$/i.test(text)) lastClause = text;
  }
  return lastClause.toLowerCase() === 'select' ? `${sql.slice(0, end)} LIMIT ${rows}` : sql;
}

/** Returns the token that a syntax error's byte offset refers to. */
export function errorSpan(sql: string, byte: number): Span | undefined {
  const all = tokens(sql);
  // The offset is also 0 if the server does not know it.
  if (byte === 0 && /^(select|with|values|explain|describe)$/i.test(all[0]?.text ?? '')) {
    return undefined;
  }
  const before = new TextEncoder().encode(sql).subarray(0, byte);
  const { length } = new TextDecoder('utf-8', { ignoreBOM: true }).decode(before);
  return all.find(({ to }) => to > length) ?? all.at(-1);
}

/** A name in the place of a column. The span includes its qualifier. */
export interface Reference extends Span {
  readonly name: string;
  /** The table's alias and a dot, or nothing. */
  readonly qualifier: string;
  /** The names of the tables that it may refer to. */
  readonly tables: readonly string[];
  /** Whether the operator before it binds at least as tightly as `->>`. */
  readonly needsParentheses: boolean;
}

function unquoted(text: string): string {
  return /^["`[]/.test(text) ? text.slice(1, -1).replaceAll('""', '"') : text;
}

/** Returns the name that starts at an index, if it could be a JSON key without escapes. */
export function referenceAt(sql: string, from: number): Reference | undefined {
  const all = tokens(sql);
  const text = (index: number): string => all[index]?.text ?? '';
  const first = all.findIndex((token) => token.from === from);
  const last = text(first + 1) === '.' ? first + 2 : first;
  const name = unquoted(text(last));
  if (!/^[\p{L}_][\p{L}\w -]*$/u.test(name) || text(last + 1) === '(') return undefined;
  const qualifier = last > first ? `${text(first)}.` : '';
  const isQualifier = (index: number): boolean =>
    unquoted(text(index)).toLowerCase() === unquoted(text(first)).toLowerCase();
  const tables = all.flatMap((token, index) => {
    const alias = /^as$/i.test(text(index + 1)) ? index + 2 : index + 1;
    const matches = !qualifier || isQualifier(index) || isQualifier(alias);
    return matches && /^(from|join|,)$/i.test(text(index - 1)) ? unquoted(token.text) : [];
  });
  const needsParentheses = /^[|~+-]$/.test(text(first - 1));
  return { from, to: all[last]?.to ?? from, name, qualifier, tables, needsParentheses };
}

export function fieldExpression({ qualifier, needsParentheses }: Reference, key: string): string {
  const expression = `${qualifier}data ->> '${key}'`;
  return needsParentheses ? `(${expression})` : expression;
}

/** Returns each parameter once, as `?1` or `:name`, numbered as in SQLite. */
export function parameterNames(sql: string): string[] {
  const names = new Set<string>();
  let count = 0;
  for (const { text } of tokens(sql)) {
    if (/^\?\d{0,5}$/.test(text)) {
      const number = text === '?' ? count + 1 : Number(text.slice(1));
      count = Math.max(count, number);
      names.add(`?${number}`);
    } else if (/^[:@$]./.test(text)) {
      names.add(`:${text.slice(1)}`);
    }
  }
  return [...names];
}

export const PARAMETER_TYPES = ['Text', 'Number', 'NULL'] as const;

/** What the user has entered for a parameter. */
export interface Input {
  readonly type: (typeof PARAMETER_TYPES)[number];
  readonly text: string;
}

export type Inputs = Readonly<Record<string, Input>>;

function significantDigits(number: string): string {
  return number.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '');
}

function valueOf(name: string, input: Input | undefined): string | number | bigint | null {
  if (input === undefined) throw new Error(`Enter a value for ${name}.`);
  if (input.type !== 'Number') return input.type === 'Text' ? input.text : null;
  const text = input.text.trim();
  if (/^[+-]?\d+$/.test(text)) return BigInt(text);
  const real = Number(text);
  if (!/^[+-]?[\d.]+(e[+-]?\d+)?$/i.test(text) || !Number.isFinite(real)) {
    throw new Error(`The value of ${name} is not a number.`);
  }
  if (significantDigits(String(real)) !== significantDigits(text)) {
    throw new Error(`The value of ${name} has too many digits. Round it, or choose Text.`);
  }
  return real;
}

export function parameterValues(sql: string, inputs: Inputs): Params {
  const values = new Map(parameterNames(sql).map((name) => [name, valueOf(name, inputs[name])]));
  const named = [...values].filter(([name]) => name.startsWith(':'));
  if (named.length > 0) return Object.fromEntries(named);
  const length = Math.max(0, ...[...values.keys()].map((name) => Number(name.slice(1))));
  return Array.from({ length }, (_, index) => values.get(`?${index + 1}`) ?? null);
}

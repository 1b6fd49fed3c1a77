/** The tables that the user can query. They are searched on the server, as there can be many. */

import { SQLite } from '@codemirror/lang-sql';
import type { Session } from '../auth/session.js';
import type { Rights } from '../server.js';
import { IS_READABLE } from '../streams/reads.js';
import { EVENT_COLUMNS, TABLES } from './generated-tables.js';

export interface TableName {
  readonly kind: 'view' | 'stream' | 'system';
  readonly name: string;
}

export interface TableColumn {
  readonly name: string;
  readonly type: string | null;
}

/** For each kind, one more is returned if there are more. */
export const MAX_NAMES = 50;

const MATCHES = `instr(lower(name), lower(?1)) > 0
  ORDER BY instr(lower(name), lower(?1)) > 1, name LIMIT ${MAX_NAMES + 1}`;
const VIEWS = `SELECT 'view' AS kind, name FROM _views WHERE ${MATCHES}`;
const STREAMS = `SELECT 'stream' AS kind, name FROM _streams WHERE ${IS_READABLE} AND ${MATCHES}`;

const REQUIRED_RIGHTS: Record<keyof typeof TABLES, keyof Rights['may']> = {
  _access: 'audit',
  _append_rules: 'audit',
  _audit: 'audit',
  _erasures: 'audit',
  _events: 'read',
  _holds: 'audit',
  _indexes: 'audit',
  _policies: 'audit',
  _removals: 'query',
  _streams: 'query',
  _views: 'query',
};

/** The dialect's list has words of standard SQL that are ordinary names in SQLite. */
const KEYWORDS = new Set(SQLite.spec.keywords?.split(' '));
for (const name of EVENT_COLUMNS.split(' ')) KEYWORDS.delete(name);

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

/** Quotes a name if necessary. */
export function identifier(name: string): string {
  return /^[a-z_]\w*$/i.test(name) && !KEYWORDS.has(name.toLowerCase()) ? name : quoted(name);
}

/** Returns the tables whose names contain a string. */
export async function findTables(
  { client, rights }: Session,
  search: string,
  signal?: AbortSignal,
): Promise<TableName[]> {
  const find = (sql: string): Promise<TableName[]> =>
    client.query<TableName>(sql, [search], { signal });
  const [views, streams] = await Promise.all([find(VIEWS), rights.may.read ? find(STREAMS) : []]);
  const system = Object.entries(REQUIRED_RIGHTS)
    .filter(([name, right]) => rights.may[right] && name.includes(search.toLowerCase()))
    .map(([name]): TableName => ({ kind: 'system', name }));
  return [...views, ...streams, ...system];
}

/** Includes hidden columns, and reads no events. */
export function columnsOf(
  { client }: Session,
  { kind, name }: TableName,
  signal?: AbortSignal,
): Promise<TableColumn[]> {
  const names = kind === 'system' ? TABLES[name as keyof typeof TABLES] : EVENT_COLUMNS;
  const selected = kind === 'view' ? '*' : names.replaceAll(' ', ', ');
  return client.query<TableColumn>(`DESCRIBE SELECT ${selected} FROM ${quoted(name)}`, [], {
    signal,
  });
}

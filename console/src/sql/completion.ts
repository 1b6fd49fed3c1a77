/** Completes keywords and names. Streams are searched on the server, as there can be many. */

import type { Completion, CompletionSource } from '@codemirror/autocomplete';
import { SQLite } from '@codemirror/lang-sql';
import type { Client } from '@kimberlite/wasm';
import { EVENT_COLUMNS, TABLES } from './generated-tables.js';

/** The dialect's own list is mostly about statements that Kimberlite does not run. */
const QUERY_WORDS = `SELECT DISTINCT FROM WHERE GROUP ORDER BY HAVING LIMIT OFFSET ASC DESC AS WITH
  LEFT JOIN ON UNION ALL AND OR NOT IN IS NULL LIKE BETWEEN EXISTS CASE WHEN THEN ELSE END CAST OVER
  PARTITION count sum avg min max median percentile round coalesce date datetime strftime`.split(
  /\s+/,
);

const STREAMS = 'SELECT name FROM _streams WHERE instr(lower(name), lower(?)) = 1 LIMIT 50';
const KEYWORDS = new Set(SQLite.spec.keywords?.split(' '));

function identifier(name: string): string {
  const isPlain = /^[a-z_]\w*$/i.test(name) && !KEYWORDS.has(name.toLowerCase());
  return isPlain ? name : `"${name.replaceAll('"', '""')}"`;
}

export function completeNames(client: Client): CompletionSource {
  return async (context) => {
    const before = context.state.sliceDoc(Math.max(0, context.pos - 500), context.pos);
    const table = /\b(?:from|join)\s+("[^"]*|[\p{L}\d_-]*)$/iu.exec(before)?.[1];
    if (table !== undefined) {
      const prefix = table.replace('"', '');
      // Running the statement reports the same failure, so completion can stay silent.
      const streams = await client.query<{ name: string }>(STREAMS, [prefix]).catch(() => []);
      const builtIn = Object.keys(TABLES).filter((name) => name.startsWith(prefix.toLowerCase()));
      const names = [...streams.map(({ name }) => name), ...builtIn];
      const options = names.map((label) => ({ label, apply: identifier(label), detail: 'table' }));
      return { from: context.pos - table.length, options, filter: false };
    }
    const word = context.matchBefore(/\w+/);
    if (word === null && !context.explicit) return null;
    const sql = context.state.doc.toString().toLowerCase();
    const lists = Object.entries(TABLES).flatMap(([name, list]) =>
      sql.includes(name) ? list : [],
    );
    const names = new Set([EVENT_COLUMNS, ...lists].join(' ').split(' '));
    const options = [...names].map((label): Completion => ({ label, detail: 'column', boost: 1 }));
    options.push(...QUERY_WORDS.map((label) => ({ label })));
    return { from: word?.from ?? context.pos, options, validFor: /^\w*$/ };
  };
}

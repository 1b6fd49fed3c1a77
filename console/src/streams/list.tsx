import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { count, size, time } from '../format.js';
import { useChoice } from '../routes.js';
import { useDebounced } from '../ui/hooks.js';
import { Badge, Field, Link } from '../ui/parts.js';
import { type Column, PAGE_ROWS, PagedTable, pageOf } from '../ui/table.js';
import { IS_READABLE } from './reads.js';

interface StreamRow {
  name: string;
  data_class: string;
  events: number;
  data_bytes: number;
  last_timestamp: number | null;
  readable: number;
}

const STREAMS = `SELECT name, data_class, next_offset - expired_events AS events, data_bytes,
  last_timestamp, ? AND ${IS_READABLE} AS readable FROM _streams
  WHERE name > ? AND instr(lower(name), lower(?)) > 0 ORDER BY name LIMIT ${PAGE_ROWS + 1}`;

const COLUMNS: Column<StreamRow>[] = [
  ['Name', (row) => (row.readable ? <Link section="streams" name={row.name} /> : row.name)],
  [
    'Data class',
    (row) => <Badge tone={row.data_class === 'PHI' ? 'warn' : 'plain'}>{row.data_class}</Badge>,
  ],
  ['Events', (row) => count(row.events), 'number'],
  ['Size', (row) => size(row.data_bytes), 'number'],
  ['Last event (UTC)', (row) => row.last_timestamp && time(row.last_timestamp), 'number'],
];

export function StreamList(): VNode {
  const { client, rights } = useSession();
  const [text, setText] = useChoice('search', '');
  const search = useDebounced(text.trim());
  return (
    <>
      <h1>Streams</h1>
      <div class="toolbar">
        <Field label="Search by name" type="search" value={text} onValue={setText} />
      </div>
      <PagedTable
        key={search}
        choice={`page of ${search}`}
        label="Streams"
        columns={COLUMNS}
        empty={search ? 'No streams match your search.' : 'There are no streams that you can see.'}
        keyOf={(row) => row.name}
        load={async (after, signal) =>
          pageOf(
            await client.query<StreamRow>(STREAMS, [rights.may.read, after ?? '', search], {
              signal,
            }),
          )
        }
      />
    </>
  );
}

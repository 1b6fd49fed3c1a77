import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { count, time } from '../format.js';
import { Badge } from '../ui/parts.js';
import { type Column, PAGE_ROWS, PagedTable, pageOf } from '../ui/table.js';

interface AccessRow {
  id: number;
  timestamp: number;
  stream: string;
  principal: string;
  acting_for: string | null;
  purpose: string | null;
  operation: string;
  seen: string;
  events: number;
}

const ACCESS = `SELECT id, timestamp, stream, principal, acting_for, purpose, operation, seen, events
  FROM _access WHERE subject = ?1 AND id <= ?2 AND (id, stream) < (?2, ?3)
  ORDER BY id DESC, stream DESC LIMIT ${PAGE_ROWS + 1}`;

const START = [Number.MAX_SAFE_INTEGER, ''];

const COLUMNS: Column<AccessRow>[] = [
  ['Time (UTC)', (row) => time(row.timestamp)],
  ['Principal', (row) => row.principal],
  ['Acting for', (row) => row.acting_for],
  ['Purpose', (row) => row.purpose],
  ['Operation', (row) => row.operation],
  ['Stream', (row) => row.stream],
  ['Events', (row) => count(row.events), 'number'],
  [
    'Seen',
    ({ seen }) => (
      <Badge tone={seen === 'certain' ? 'warn' : 'plain'}>{seen.replace('_', ' ')}</Badge>
    ),
  ],
];

export function Access({ subject }: { subject: string }): VNode {
  const { client } = useSession();
  return (
    <>
      <PagedTable
        label="Accesses"
        columns={COLUMNS}
        empty="No access to this subject’s current events is recorded."
        keyOf={(row) => [row.id, row.stream]}
        load={async (after, signal) =>
          pageOf(await client.query<AccessRow>(ACCESS, [subject, ...(after ?? START)], { signal }))
        }
      />
      <p class="muted">
        Only PHI streams are audited. <b>Certain:</b> the events were delivered. <b>Possible:</b>{' '}
        they, or a result calculated from them, may have been. <b>Same block:</b> they were sent
        along with other events.
      </p>
    </>
  );
}

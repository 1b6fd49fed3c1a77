/** The erasure requests: what blocks each open one, and the statement of each complete one. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { download } from '../download.js';
import { count, time, visible } from '../format.js';
import { attest } from '../reports.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Badge, Failure, Loaded } from '../ui/parts.js';
import { type Column, ListTable } from '../ui/table.js';
import { DECISIONS, type Decision, DecisionDialog } from './decision.js';

interface BlockerRow {
  reference: string | null;
  erased: number;
  unnotified: string;
  requested: number;
  blocker: string | null;
  name: string | null;
  stream: string | null;
  events: number | null;
  until: number | null;
  detail: string | null;
}

const REQUESTS = `SELECT reference, requested, erased, unnotified, blocker, name, stream, events,
  until, detail FROM _erasures`;

const COLUMNS: Column<BlockerRow>[] = [
  ['Reference', (row) => row.reference ?? 'Unknown'],
  ['Requested (UTC)', (row) => time(row.requested)],
  [
    'Blocked by',
    (row) => (
      <>
        <Badge tone="warn">{row.blocker}</Badge>
        {row.until !== null && <small>until {time(row.until)}</small>}
      </>
    ),
  ],
  ['Name', (row) => row.name, 'wrap'],
  ['Stream', (row) => row.stream],
  ['Events', (row) => row.events !== null && count(row.events), 'number'],
];

/** The database issues a statement only for a complete request, and otherwise names a blocker. */
export function SaveStatement({ reference }: { reference: string }): VNode {
  const { client } = useSession();
  const saving = useAction();
  const save = async (signal: AbortSignal): Promise<void> => {
    // Without a signing key, this fails before the statement is recorded.
    await client.signedCheckpoint({ signal });
    download('erasure-statement.tlog-proof', [await attest(client, 'erasure', reference, signal)]);
  };
  return (
    <div>
      <button aria-busy={saving.busy} onClick={() => saving.run(save)}>
        Download signed statement
      </button>
      <Failure error={saving.error} />
    </div>
  );
}

const COMPLETE_COLUMNS: Column<BlockerRow>[] = [
  ...COLUMNS.slice(0, 2),
  ['Erased', (row) => count(row.erased), 'number'],
  ['Readers without notices', (row) => (JSON.parse(row.unnotified) as string[]).join(', '), 'wrap'],
  [
    'Statement',
    ({ reference }) => reference && <SaveStatement key={reference} reference={reference} />,
  ],
];

export function Erasures({ round }: { round: number }): VNode {
  const { client, rights } = useSession();
  const [chosen, choose] = useState<{ reference: string; decision: Decision }>();
  const blockers = useLoad((signal) => client.query<BlockerRow>(REQUESTS, [], { signal }), [round]);
  const complete = blockers.value?.filter((row) => row.blocker === null).reverse() ?? [];
  const details: Column<BlockerRow> = [
    'Details',
    ({ reference, blocker, detail }) => {
      const offered = DECISIONS.filter((decision) => decision.blocker === blocker);
      if (!rights.may.erase || !reference || offered.length === 0) return detail;
      return (
        <div class="stack">
          {visible(detail ?? '')}
          {offered.map((decision) => (
            <button onClick={() => choose({ reference, decision })}>{decision.title}…</button>
          ))}
        </div>
      );
    },
    'wrap',
  ];
  const close = (): void => {
    choose(undefined);
    blockers.reload();
  };
  return (
    <>
      {chosen && <DecisionDialog {...chosen} onClose={close} />}
      <h2>Open erasure requests</h2>
      <Loaded from={blockers}>
        {(rows) => (
          <ListTable
            label="Open erasure requests"
            columns={[...COLUMNS, details]}
            rows={rows.filter((row) => row.blocker !== null)}
            empty="No erasure request is open."
          />
        )}
      </Loaded>
      {complete.length > 0 && (
        <>
          <h2>Complete erasure requests</h2>
          <ListTable
            label="Complete erasure requests"
            columns={COMPLETE_COLUMNS}
            rows={complete}
            empty=""
          />
        </>
      )}
    </>
  );
}

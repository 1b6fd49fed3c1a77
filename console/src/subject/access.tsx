import type { Client } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { type CsvValue, calendarValue, csv, download } from '../download.js';
import { count, quoted, time } from '../format.js';
import { INVENTORY, forSubjects } from '../reports.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Badge, Failure, Loaded } from '../ui/parts.js';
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
  by_subject: number;
}

const ACCESS = `SELECT id, timestamp, stream, principal, acting_for, purpose, operation, seen, events,
  by_subject FROM _access WHERE subject = ?1 AND seen != 'incomplete'
  AND id <= ?2 AND (id, stream) < (?2, ?3)
  ORDER BY id DESC, stream DESC LIMIT ${PAGE_ROWS + 1}`;

const GAPS = "SELECT stream, timestamp FROM _access WHERE subject = ? AND seen = 'incomplete'";

const REPORT = `SELECT id, datetime(timestamp, 'unixepoch') AS time_utc, subject, seen, principal,
  acting_for, purpose, operation, by_subject, stream, events, first_offset, last_offset
  FROM _access WHERE subject IN ({subjects}) ORDER BY id, subject, stream`;

const START = [Number.MAX_SAFE_INTEGER, ''];

const COLUMNS: Column<AccessRow>[] = [
  ['Time (UTC)', (row) => time(row.timestamp)],
  ['Principal', (row) => row.principal],
  ['Acting for', (row) => row.acting_for],
  ['Purpose', (row) => row.purpose],
  ['Operation', (row) => (row.by_subject ? `${row.operation} of this subject` : row.operation)],
  ['Stream', (row) => row.stream],
  ['Events', (row) => count(row.events), 'number'],
  ['Seen', (row) => <Seen seen={row.seen} />],
];

export function Seen({ seen }: { seen: string }): VNode {
  return <Badge tone={seen === 'certain' ? 'warn' : 'plain'}>{seen.replace('_', ' ')}</Badge>;
}

/**
 * Returns a warning for each subject whose report would be empty whoever had read its events, and
 * for each other spelling of a subject, whose events the report omits.
 */
export async function omissionWarnings(
  client: Client,
  subjects: readonly string[],
  signal: AbortSignal,
): Promise<string[]> {
  const sql = forSubjects(INVENTORY, subjects);
  const rows = await client.query<{ subject: string; is_audited: number }>(sql, subjects, {
    signal,
  });
  const spellings = rows
    .filter((row) => !subjects.includes(row.subject))
    .map(
      (row) =>
        `The subject ${quoted(row.subject)} has events and is not included, although it differs ` +
        'only in case or spaces. If it is the same person, add it as another subject.',
    );
  const unaudited = subjects.flatMap((subject) => {
    const [row, name] = [rows.find((found) => found.subject === subject), quoted(subject)];
    if (row?.is_audited) return [];
    return row
      ? `The subject ${name} has no events in PHI streams, and other reads are not audited.`
      : `No event has exactly the subject ${name}, so the report cannot show who saw it. ` +
          'Check its case and spaces.';
  });
  return [...unaudited, ...spellings];
}

/** Saves the whole report, including the rows that mark it as incomplete. */
export function SaveAccessReport({ subjects }: { subjects: readonly string[] }): VNode {
  const { client } = useSession();
  const saving = useAction();
  const save = async (signal: AbortSignal): Promise<void> => {
    const { columns, tuples } = await client.query(forSubjects(REPORT, subjects), subjects, {
      signal,
    });
    const rows = (tuples as [number, string, ...CsvValue[]][]).map(([id, utc, ...rest]) => [
      id,
      calendarValue(utc),
      ...rest,
    ]);
    download('access-report.csv', [csv([columns.map(({ name }) => name), ...rows])]);
  };
  return (
    <>
      <div class="toolbar">
        <button aria-busy={saving.busy} onClick={() => saving.run(save)}>
          Download access report
        </button>
      </div>
      <Failure error={saving.error} />
    </>
  );
}

function Gaps({ subject }: { subject: string }): VNode {
  const { client } = useSession();
  const gaps = useLoad(
    (signal) => client.query<Pick<AccessRow, 'stream' | 'timestamp'>>(GAPS, [subject], { signal }),
    [subject],
  );
  return (
    <>
      {gaps.value?.map(({ stream, timestamp }) => (
        <p class="notice warn">
          This report may be incomplete up to {time(timestamp)} UTC, because{' '}
          {stream === '_audit'
            ? 'audit records have expired, or the database was migrated, restored or repaired.'
            : 'events that were accessed have since been erased or have expired.'}
        </p>
      ))}
      <Failure error={gaps.error} />
    </>
  );
}

export function Access({ subject }: { subject: string }): VNode {
  const { client } = useSession();
  const warnings = useLoad((signal) => omissionWarnings(client, [subject], signal), [subject]);
  // An empty table must not appear before the warning that explains it.
  if (warnings.value === undefined) return <Loaded from={warnings}>{() => null}</Loaded>;
  return (
    <>
      {warnings.value.map((warning) => (
        <p class="notice warn" role="alert">
          {warning}
        </p>
      ))}
      <Gaps subject={subject} />
      <PagedTable
        label="Accesses"
        choice={`access page of ${subject}`}
        columns={COLUMNS}
        empty={
          warnings.value.length > 0
            ? 'There is nothing to report.'
            : 'No access to this subject’s current events is recorded.'
        }
        keyOf={(row) => [row.id, row.stream]}
        load={async (after, signal) =>
          pageOf(await client.query<AccessRow>(ACCESS, [subject, ...(after ?? START)], { signal }))
        }
      />
      <SaveAccessReport subjects={[subject]} />
      <p class="muted">
        Only PHI streams are audited. <b>Certain:</b> the events were delivered. <b>Possible:</b>{' '}
        they, or a result calculated from them, may have been. <b>Same block:</b> they were sent
        along with other events.
      </p>
    </>
  );
}

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { time, visible } from '../format.js';
import { useChoice } from '../routes.js';
import { DETAIL_BYTES, type EventAddress, EventDialog, OpenEvent } from '../streams/event.js';
import { FieldList, fieldColumns } from '../streams/fields.js';
import { Form, Link } from '../ui/parts.js';
import { ALL_TIMES, PeriodFields, bounds } from '../ui/period.js';
import { type Column, PAGE_ROWS, PagedTable, pageOf } from '../ui/table.js';

interface TimelineRow {
  position: number;
  stream: string;
  id: number;
  timestamp: number;
  time: number | null;
  type: string | null;
  written_by: string | null;
  acting_for: string | null;
  data: Uint8Array;
}

// With OR or a subquery, the audit trail would report this as an access to every subject.
const TIMELINE = `SELECT position, stream, id, timestamp, time, type, written_by, acting_for,
  coalesce(substr(data, 1, ${DETAIL_BYTES + 1}), x'') AS data
  FROM _events WHERE subject = ?1 AND position <= ?2 AND (position, stream, id) < (?2, ?3, ?4)
  AND timestamp_ns >= ?5 AND timestamp_ns <= ?6
  ORDER BY position DESC, stream DESC, id DESC LIMIT ${PAGE_ROWS + 1}`;

const START = [Number.MAX_SAFE_INTEGER, '', 0];

/** Each stream has other fields, so columns for all of them would be mostly empty. */
function dataColumns(rows: readonly TimelineRow[]): Column<TimelineRow>[] {
  const hasOneStream = rows.every((row) => row.stream === rows[0]?.stream);
  return hasOneStream
    ? fieldColumns(rows)
    : [['Data', (row) => <FieldList data={row.data} />, 'wrap']];
}

export function Timeline({ subject }: { subject: string }): VNode {
  const { client } = useSession();
  const [opened, setOpened] = useState<EventAddress>();
  const [period, setPeriod] = useChoice(`period of ${subject}`, ALL_TIMES);
  const [form, setForm] = useState(period);
  const range = `${period.since}/${period.until}`;
  const columns = (rows: readonly TimelineRow[]): Column<TimelineRow>[] => [
    [
      'Recorded (UTC)',
      (row) => (
        <>
          {time(row.timestamp)}
          {row.time !== null && <small>occurred {time(row.time)}</small>}
        </>
      ),
    ],
    ['Stream', (row) => <Link section="streams" name={row.stream} />],
    ['Type', (row) => row.type],
    [
      'Written by',
      (row) => (
        <>
          {visible(row.written_by ?? '')}
          {row.acting_for && <small>for {visible(row.acting_for)}</small>}
        </>
      ),
    ],
    ...dataColumns(rows),
    [
      'Details',
      (row) => <OpenEvent stream={row.stream} offset={row.id} onOpen={setOpened} />,
      'pinned',
    ],
  ];
  return (
    <>
      <Form onSubmit={() => setPeriod(form)}>
        <PeriodFields value={form} onChange={(change) => setForm({ ...form, ...change })} />
        <button>Apply</button>
      </Form>
      <PagedTable
        key={range}
        label="Timeline"
        choice={`timeline page of ${subject} in ${range}`}
        columns={columns}
        empty={`The streams that you can read have no events with exactly this subject${range === '/' ? '' : ' in this period'}.`}
        keyOf={(row) => [row.position, row.stream, row.id]}
        load={async (after, signal) =>
          pageOf(
            await client.query<TimelineRow>(
              TIMELINE,
              [subject, ...(after ?? START), ...bounds(period)],
              { signal },
            ),
          )
        }
      />
      {opened && <EventDialog {...opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { quoted, time, visible } from '../format.js';
import { forSubjects } from '../reports.js';
import { useAction } from '../ui/hooks.js';
import { Dialog, Failure, Field, Form } from '../ui/parts.js';
import { type Column, PAGE_ROWS, PagedTable, pageOf } from '../ui/table.js';

interface HoldRow {
  name: string;
  stream: string | null;
  subject: string | null;
  placed_by: string;
  placed: number;
}

const HOLDS = `SELECT name, stream, subject, placed_by, placed FROM _holds
  WHERE (subject IN ({subjects}) OR subject IS NULL) AND name > ?
  ORDER BY name LIMIT ${PAGE_ROWS + 1}`;

function scope({ stream, subject }: HoldRow, subjects: readonly string[]): string {
  const who = subject !== null && subjects.length === 1 ? 'this subject' : subject;
  return `${who ?? 'every subject'} in ${stream ?? 'all streams'}`;
}

function columnsFor(subjects: readonly string[]): Column<HoldRow>[] {
  return [
    ['Name', (row) => row.name],
    ['Applies to', (row) => scope(row, subjects)],
    ['Placed by', (row) => row.placed_by],
    ['Placed (UTC)', (row) => time(row.placed)],
  ];
}

function releaseColumn(onRelease: (hold: HoldRow) => void): Column<HoldRow> {
  return [
    'Action',
    (row) => (
      <button class="link" aria-label={`Release ${row.name}`} onClick={() => onRelease(row)}>
        Release
      </button>
    ),
  ];
}

interface Placed {
  name: string;
  subject: string;
  /** Undefined if the server did not count. */
  events: number | undefined;
}

function Outcome({ name, subject, events }: Placed): VNode {
  return events === 0 ? (
    <p class="notice warn" role="alert">
      The hold matches no events. It protects only future events with exactly the subject{' '}
      <code>{quoted(subject)}</code>. Check its case and spaces.
    </p>
  ) : (
    <p class="notice" role="status">
      The hold {visible(name)} is in place. Events that it protects: {events ?? 'not counted'}.
    </p>
  );
}

export function Holds({ subjects }: { subjects: readonly string[] }): VNode {
  const { client, rights } = useSession();
  const [name, setName] = useState('');
  const [releasing, setReleasing] = useState<HoldRow>();
  const [changes, setChanges] = useState(0);
  const [placed, setPlaced] = useState<Placed[]>([]);
  const change = useAction();
  const place = async (): Promise<void> => {
    setPlaced([]);
    for (const [index, subject] of subjects.entries()) {
      // A hold has one subject, so several are numbered as by `kimberlite holds place`.
      const own = subjects.length > 1 ? `${name}/${index + 1}` : name;
      const hold = await client.holdEvents(own, { subject });
      const events = hold.isCounted ? hold.events : undefined;
      setChanges((last) => last + 1);
      setPlaced((last) => [...last, { name: own, subject, events }]);
    }
    setName('');
  };
  const columns = columnsFor(subjects);
  const sql = forSubjects(HOLDS, subjects);
  const release = async (hold: HoldRow): Promise<void> => {
    setReleasing(undefined);
    await client.releaseHold(hold.name);
    setPlaced([]);
    setChanges(changes + 1);
  };
  return (
    <>
      {rights.may.placeHolds && (
        <Form onSubmit={() => change.run(place)}>
          <Field
            label="Hold name"
            value={name}
            onValue={setName}
            placeholder="Case number"
            required
          />
          <button class="primary" aria-busy={change.busy}>
            Place hold
          </button>
          <span class="muted hint">Held events cannot be erased and do not expire.</span>
        </Form>
      )}
      {placed.map((hold) => (
        <Outcome {...hold} />
      ))}
      <Failure error={change.error} />
      <PagedTable
        key={changes}
        label="Legal holds"
        columns={rights.may.releaseHolds ? [...columns, releaseColumn(setReleasing)] : columns}
        empty="No legal hold applies to this subject."
        keyOf={(row) => row.name}
        load={async (after, signal) =>
          pageOf(await client.query<HoldRow>(sql, [...subjects, after ?? ''], { signal }))
        }
      />
      {releasing && (
        <Dialog
          title={`Release ${visible(releasing.name)}?`}
          onClose={() => setReleasing(undefined)}
        >
          <p>
            This hold protects {visible(scope(releasing, subjects))}. Without it, those events can
            be erased or expire.
          </p>
          <div class="toolbar">
            <button class="danger" onClick={() => change.run(() => release(releasing))}>
              Release hold
            </button>
          </div>
        </Dialog>
      )}
    </>
  );
}

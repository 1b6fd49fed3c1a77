import { ErrorReason, KimberliteError, type PlaceHoldResult } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { count, quoted, time, visible } from '../format.js';
import { forSubjects } from '../reports.js';
import { useAction } from '../ui/hooks.js';
import { Dialog, Failure, Field, Form } from '../ui/parts.js';
import { type Column, PAGE_ROWS, PagedTable, pageOf } from '../ui/table.js';
import type { SubjectList } from './list.js';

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

/** One subject's hold. It has no result if the database rejected it for lack of events. */
interface Attempt {
  readonly name: string;
  readonly subject: string;
  readonly result?: Pick<PlaceHoldResult, 'events' | 'isCounted'>;
}

function Outcome(props: { attempt: Attempt; onAdvance: () => void }): VNode {
  const { name, subject, result } = props.attempt;
  if (result?.isCounted && result.events === 0) {
    return (
      <p class="notice warn" role="status">
        The hold {visible(name)} is in place, but protects only future events with exactly the
        subject {quoted(subject)}.
      </p>
    );
  }
  if (result !== undefined) {
    const events = result.isCounted ? count(result.events) : 'not counted';
    return (
      <p class="notice good" role="status">
        The hold {visible(name)} is in place. Events that it protects: {events}.
      </p>
    );
  }
  return (
    <div class="notice warn heading" role="alert">
      <p>
        The hold {visible(name)} was not placed, because no event has exactly the subject{' '}
        {quoted(subject)}. Check its spelling. Is the hold placed in advance, for future events?
      </p>
      <button onClick={props.onAdvance}>Place {visible(name)} in advance</button>
    </div>
  );
}

export function Holds({ list: { subjects } }: { list: SubjectList }): VNode {
  const { client, rights } = useSession();
  const [name, setName] = useState('');
  const [releasing, setReleasing] = useState<HoldRow>();
  const [changes, setChanges] = useState(0);
  const [attempts, setAttempts] = useState<readonly Attempt[]>([]);
  const change = useAction();
  const tryPlacing = async (attempt: Attempt, inAdvance: boolean): Promise<Attempt> => {
    const { name, subject } = attempt;
    try {
      const result = await client.placeHold(name, { subject, inAdvance });
      setChanges((last) => last + 1);
      return { name, subject, result };
    } catch (error) {
      const isUnmatched =
        error instanceof KimberliteError && error.reason === ErrorReason.SubjectWithoutEvents;
      if (!isUnmatched) throw error;
      if (Number(error.value) === 0) return attempt;
      // A server that could not check first has placed the hold.
      setChanges((last) => last + 1);
      return { name, subject, result: { events: 0, isCounted: true } };
    }
  };
  const place = async (): Promise<void> => {
    setAttempts([]);
    let isComplete = true;
    for (const [index, subject] of subjects.entries()) {
      // A hold has one subject, so several are numbered as by `kimberlite holds place`.
      const own = subjects.length > 1 ? `${name}/${index + 1}` : name;
      const attempt = await tryPlacing({ name: own, subject }, false);
      isComplete &&= attempt.result !== undefined;
      setAttempts((last) => [...last, attempt]);
    }
    if (isComplete) setName('');
  };
  const placeInAdvance = async (refused: Attempt): Promise<void> => {
    const placed = await tryPlacing(refused, true);
    setAttempts((last) => last.map((attempt) => (attempt === refused ? placed : attempt)));
  };
  const columns = columnsFor(subjects);
  const sql = forSubjects(HOLDS, subjects);
  const release = async (hold: HoldRow): Promise<void> => {
    setReleasing(undefined);
    await client.releaseHold(hold.name);
    setAttempts([]);
    setChanges((last) => last + 1);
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
      {attempts
        .filter(({ subject }) => subjects.includes(subject))
        .map((attempt) => (
          <Outcome attempt={attempt} onAdvance={() => change.run(() => placeInAdvance(attempt))} />
        ))}
      <Failure error={change.error} />
      <PagedTable
        key={JSON.stringify([changes, subjects])}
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

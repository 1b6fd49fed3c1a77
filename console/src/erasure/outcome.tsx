/** The result of an erasure or of its dry run. */

import type { ErasureOutcome, ErasureReceipt, EventRange, SubjectMatch } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { count, plural, quoted, visible } from '../format.js';
import { UNNOTIFIED } from '../reports.js';
import type { SubjectList } from '../subject/list.js';
import { type Load, useLoad } from '../ui/hooks.js';
import { Facts, Failure } from '../ui/parts.js';
import { type Column, ListTable } from '../ui/table.js';

/** Counts the events that a call erases, without those of earlier calls. */
export function erasedNow({ receipt }: ErasureOutcome): number {
  return receipt.erased - receipt.erasedEarlier;
}

export interface Call {
  reference: string;
  outcome: ErasureOutcome;
}

/** Loads the readers that may have copies of a call's events, and take no removal notices. */
export function useUnnotified({ reference, outcome: { receipt } }: Call): Load<string[]> {
  const { client } = useSession();
  return useLoad(
    async (signal) => {
      const params = [reference, receipt.position];
      const [row] = await client.query<{ names: string | null }>(UNNOTIFIED, params, { signal });
      if (!row?.names) throw new Error('The readers without removal notices cannot be listed.');
      return JSON.parse(row.names) as string[];
    },
    [reference, receipt.position],
  );
}

interface StreamCount {
  id: number;
  erased: number;
  kept: number;
}

const NAMES = 'SELECT id, name FROM _streams WHERE id IN (SELECT value FROM json_each(?))';

function countByStream(receipt: ErasureReceipt): Map<number, StreamCount> {
  const streams = new Map<number, StreamCount>();
  for (const [kind, ranges] of [
    ['erased', receipt.ranges],
    ['kept', receipt.keptRanges],
  ] as const) {
    for (const { streamId: id, firstOffset, endOffset } of ranges) {
      const stream = streams.get(id) ?? { id, erased: 0, kept: 0 };
      stream[kind] += endOffset - firstOffset;
      streams.set(id, stream);
    }
  }
  return streams;
}

const SUBJECT_COLUMNS: Column<SubjectMatch>[] = [
  ['Subject', (row) => row.subject, 'wrap'],
  ['Events found', (row) => count(row.events), 'number'],
];

/** Warns of a subject that may be misspelled. With a list, it offers each similar spelling. */
function Spelling({
  match,
  list,
}: {
  match: SubjectMatch;
  list: SubjectList | undefined;
}): VNode | null {
  const { subject, isUnmatched, similar } = match;
  if (!isUnmatched && similar.length === 0) return null;
  const spellings = similar.map(quoted).join(' or ');
  const choose = (spelling: string): void =>
    isUnmatched ? list?.replace(subject, spelling) : list?.add(spelling);
  return (
    <div class="notice warn heading">
      {isUnmatched ? (
        <p>
          No event has the subject {quoted(subject)}. {spellings && `Did you mean ${spellings}? `}
          It keeps the request open until someone confirms it.
        </p>
      ) : (
        <p>
          Other events have the subject {spellings}, which differs from {quoted(subject)} only in
          case or spaces. They keep the request open until someone erases them, or states that they
          are another person’s.
        </p>
      )}
      {list &&
        similar.map((spelling) => (
          <button onClick={() => choose(spelling)}>
            {isUnmatched ? 'Use' : 'Add'} {quoted(spelling)}
          </button>
        ))}
    </div>
  );
}

function HeldMentions(props: {
  ranges: readonly EventRange[];
  nameOf: (id: number) => string;
}): VNode {
  const columns: Column<EventRange>[] = [
    ['Stream', (row) => props.nameOf(row.streamId)],
    ['First offset', (row) => String(row.firstOffset), 'number'],
    ['Last offset', (row) => String(row.endOffset - 1), 'number'],
  ];
  return (
    <>
      <p class="notice warn">
        The data of these events mentions a subject under a legal hold. The hold does not protect
        them, so they would be erased.
      </p>
      <ListTable label="Mentions of held subjects" columns={columns} rows={props.ranges} empty="" />
    </>
  );
}

export function Outcome({ reference, outcome, list }: Call & { list?: SubjectList }): VNode {
  const { receipt, subjects, heldMentions } = outcome;
  const { client } = useSession();
  const unnotified = useUnnotified({ reference, outcome });
  const streams = countByStream(receipt);
  const names = useLoad(
    async (signal) => {
      const ids = JSON.stringify([...streams.keys()]);
      const rows = await client.query<{ id: number; name: string }>(NAMES, [ids], { signal });
      return new Map(rows.map(({ id, name }) => [id, name]));
    },
    [receipt.position],
  );
  const nameOf = (id: number): string => names.value?.get(id) ?? `#${id}`;
  const columns: Column<StreamCount>[] = [
    ['Stream', ({ id }) => nameOf(id)],
    ['Erased', (row) => count(row.erased), 'number'],
    ['Kept', (row) => count(row.kept), 'number'],
  ];
  const unlessZero = (value: number): string | null => (value > 0 ? count(value) : null);
  return (
    <>
      {subjects.map((match) => (
        <Spelling match={match} list={list} />
      ))}
      {subjects.length > 1 && (
        <ListTable label="Events by subject" columns={SUBJECT_COLUMNS} rows={subjects} empty="" />
      )}
      {heldMentions.length > 0 && <HeldMentions ranges={heldMentions} nameOf={nameOf} />}
      {receipt.kept > 0 && (
        <p class="notice warn">
          A legal hold or retention period keeps {plural(receipt.kept, 'event')}. The request stays
          open until someone erases them after their protection has ended.
        </p>
      )}
      {unnotified.value?.map((name) => (
        <p class="notice warn">
          The reader {visible(name)} takes no removal notices. Delete its copies yourself.
        </p>
      ))}
      <Failure error={unnotified.error} />
      <ListTable
        label="Affected streams"
        columns={columns}
        rows={[...streams.values()]}
        empty="No events match."
      />
      {receipt.truncated && (
        <p class="notice warn">This table is incomplete, but the totals are exact.</p>
      )}
      <Facts
        of={{
          'Events erased earlier under this reference, possibly of other subjects': unlessZero(
            receipt.erasedEarlier,
          ),
          'Audit records that still name the subject': unlessZero(receipt.auditRecords),
          'Other events that their original hashes no longer cover': unlessZero(receipt.shared),
          'Unsalted events, whose hashes can confirm a guess': unlessZero(receipt.unsalted),
        }}
      />
    </>
  );
}

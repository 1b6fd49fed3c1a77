/** Erasure in three steps: a dry run, a typed confirmation and the receipt. */

import type { EraseSubjectOptions, ErasureReceipt } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { download } from '../download.js';
import { count, plural, visible } from '../format.js';
import { SaveStatement } from '../health/erasures.js';
import { RemovalProgress } from '../health/removal.js';
import { UNNOTIFIED } from '../reports.js';
import { type Load, useAction, useLoad } from '../ui/hooks.js';
import { Facts, Failure, Field, Form, Loaded } from '../ui/parts.js';
import { type Column, ListTable } from '../ui/table.js';
import { SaveAccessReport } from './access.js';

const TIMEOUT_MS = 600_000;

const erasesEvents = ({ erased }: ErasureReceipt): boolean => erased > 0;

/** Counts the events that these calls erase, without those of earlier calls. */
function newEvents(receipts: readonly ErasureReceipt[]): string {
  return plural(
    receipts.reduce((sum, call) => sum + call.erased - call.erasedEarlier, 0),
    'event',
  );
}

export function Erasure({ subjects }: { subjects: readonly string[] }): VNode {
  const { client } = useSession();
  const [reference, setReference] = useState('');
  const [typed, setTyped] = useState('');
  const preview = useAction<ErasureReceipt[]>();
  const erasure = useAction<ErasureReceipt[]>();
  const eraseAll = async (options: EraseSubjectOptions): Promise<ErasureReceipt[]> => {
    const receipts = [];
    for (const subject of subjects) {
      receipts.push(
        await client.eraseSubject(reference, subject, { timeoutMs: TIMEOUT_MS, ...options }),
      );
    }
    return receipts;
  };
  const edit = (value: string): void => {
    preview.reset();
    setTyped('');
    setReference(value);
  };
  const [first, last] = [erasure.value?.at(0), erasure.value?.at(-1)];
  // A receipt covers all earlier calls with its reference, so the last one covers the request.
  if (first && last) {
    return (
      <Receipt reference={reference} receipt={{ ...last, erasedEarlier: first.erasedEarlier }} />
    );
  }
  return (
    <>
      <Form onSubmit={() => preview.run((signal) => eraseAll({ dryRun: true, signal }))}>
        <Field
          label="Reference"
          value={reference}
          onValue={edit}
          placeholder="Ticket number"
          required
          disabled={erasure.busy}
        />
        <button class="primary" aria-busy={preview.busy}>
          Preview erasure
        </button>
        <span class="muted hint">The reference is permanent, so it must not name a person.</span>
      </Form>
      <Loaded from={preview}>
        {(receipts) => (
          <section class="card stack" aria-label="Dry run">
            <h2 aria-live="polite">Dry run: {newEvents(receipts)} would be erased</h2>
            {receipts.map((receipt, index) => (
              <>
                {subjects.length > 1 && <h3>{visible(subjects[index] ?? '')}</h3>}
                <Outcome reference={reference} receipt={receipt} />
              </>
            ))}
            {receipts.some(erasesEvents) && <ReportFirst subjects={subjects} />}
            {receipts.some(erasesEvents) && (
              // No signal is passed, because leaving the screen must not interrupt an erasure.
              <Form onSubmit={() => erasure.run(() => eraseAll({}))}>
                <Field
                  label={
                    subjects.length > 1
                      ? 'Type the subjects to confirm'
                      : 'Type the subject to confirm'
                  }
                  value={typed}
                  onValue={setTyped}
                />
                <button
                  class="danger"
                  disabled={typed !== visible(subjects.join(', '))}
                  aria-busy={erasure.busy}
                >
                  Erase permanently
                </button>
                <span class="muted hint">
                  This cannot be undone. It includes events added since the dry run.
                </span>
              </Form>
            )}
          </section>
        )}
      </Loaded>
      <Failure error={erasure.error} />
      {erasure.error && <p>The erasure may be incomplete. Repeat it with the same reference.</p>}
    </>
  );
}

function ReportFirst({ subjects }: { subjects: readonly string[] }): VNode {
  return (
    <>
      <p class="notice warn">
        Save the access report first if you need it. After the erasure, it can no longer list
        everyone who saw these events.
      </p>
      <SaveAccessReport subjects={subjects} />
    </>
  );
}

interface Call {
  reference: string;
  receipt: ErasureReceipt;
}

/** Loads the readers that may have copies of a call's events, and take no removal notices. */
function useUnnotified({ reference, receipt }: Call): Load<string[]> {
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

function Receipt({ reference, receipt }: Call): VNode {
  const { proof, ...counts } = receipt;
  const { busy, value: unnotified = null } = useUnnotified({ reference, receipt });
  const save = (): void =>
    download('erasure-receipt.json', [
      JSON.stringify({ reference, ...counts, unnotified }, null, 2),
    ]);
  return (
    <>
      <section class="card stack" aria-label="Receipt">
        <h2 aria-live="polite">
          Receipt for {visible(reference)}: {newEvents([receipt])} erased
        </h2>
        <Outcome reference={reference} receipt={receipt} />
        <div class="toolbar">
          <button class="primary" disabled={busy} onClick={save}>
            Download receipt
          </button>
          {proof ? (
            <button onClick={() => download('erasure-receipt.tlog-proof', [proof])}>
              Download signed proof
            </button>
          ) : (
            <span class="muted hint">
              The receipt is unsigned, because the server has no signing key.
            </span>
          )}
        </div>
      </section>
      <RemovalProgress reference={reference} />
      {proof && <SaveStatement reference={reference} />}
    </>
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

function Outcome({ reference, receipt }: Call): VNode {
  const { client } = useSession();
  const unnotified = useUnnotified({ reference, receipt });
  const streams = countByStream(receipt);
  const names = useLoad(
    async (signal) => {
      const ids = JSON.stringify([...streams.keys()]);
      const rows = await client.query<{ id: number; name: string }>(NAMES, [ids], { signal });
      return new Map(rows.map(({ id, name }) => [id, name]));
    },
    [receipt.position],
  );
  const columns: Column<StreamCount>[] = [
    ['Stream', ({ id }) => names.value?.get(id) ?? `#${id}`],
    ['Erased', (row) => count(row.erased), 'number'],
    ['Kept', (row) => count(row.kept), 'number'],
  ];
  const unlessZero = (value: number): string | null => (value > 0 ? count(value) : null);
  return (
    <>
      {receipt.kept > 0 && (
        <p class="notice warn">
          A legal hold or retention period keeps {plural(receipt.kept, 'event')}. Repeat the erasure
          after it ends. Health lists the open requests and what blocks them.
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
        empty="No events have exactly this subject."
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

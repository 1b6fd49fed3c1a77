/** Lists the subjects that a principal, a token or a person read or wrote about in a period. */

import type { QueryResult } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { type CsvValue, csv, download } from '../download.js';
import { count, quoted, time } from '../format.js';
import { SUBJECTS } from '../reports.js';
import { useAction } from '../ui/hooks.js';
import { Field, Form, Link, Loaded, Select } from '../ui/parts.js';
import { ALL_TIMES, PeriodFields, bounds } from '../ui/period.js';
import { type Column, ListTable } from '../ui/table.js';
import { Seen } from './access.js';

interface SubjectRow {
  subject: string | null;
  seen: string;
  records: number;
  first_recorded: string;
  last_recorded: string;
  streams: string;
}

/** The column of `_access` for each kind of caller. */
const CALLERS = {
  Principal: 'principal',
  'Token fingerprint': 'fingerprint',
  Person: 'acting_for',
};
type Kind = keyof typeof CALLERS;

const shown = (time: string): string => time.replace('T', ' ').replace('Z', '');

const COLUMNS: Column<SubjectRow>[] = [
  ['Subject', ({ subject }) => (subject ? <Link section="subjects" name={subject} /> : '(none)')],
  ['Seen', (row) => <Seen seen={row.seen} />],
  ['Audit records', (row) => count(row.records), 'number'],
  ['First (UTC)', (row) => shown(row.first_recorded)],
  ['Last (UTC)', (row) => shown(row.last_recorded)],
  ['Streams', (row) => row.streams, 'wrap'],
];

function Report({ name, report }: { name: string; report: QueryResult<SubjectRow> }): VNode {
  const gap = report.find((row) => row.seen === 'incomplete');
  const header = report.columns.map((column) => column.name);
  const save = (): void =>
    download('accessed-subjects.csv', [csv([header, ...(report.tuples as CsvValue[][])])]);
  return (
    <>
      {gap && (
        <p class="notice warn" role="alert">
          This list may be incomplete up to {shown(gap.last_recorded)} UTC, because of an erasure,
          expiry, migration, restore or repair.
        </p>
      )}
      <ListTable
        label="Accessed subjects"
        columns={COLUMNS}
        rows={report.filter((row) => row.seen !== 'incomplete')}
        empty={`No access by exactly ${quoted(name)} was found. Check its case and spaces.`}
      />
      <div class="toolbar">
        <button onClick={save}>Download subjects</button>
      </div>
    </>
  );
}

interface TokenRow {
  fingerprint: string;
  first_recorded: number;
  last_recorded: number;
  removed: number | null;
}

/** In a record about a token, `principal` is the operator and `token` is that token's name. */
const TOKENS = `SELECT fingerprint, min(timestamp) AS first_recorded,
  max(timestamp) AS last_recorded,
  max(timestamp) FILTER (WHERE event = 'token_removed') AS removed
  FROM _audit WHERE coalesce(token, principal) = ? AND fingerprint <> ''
  GROUP BY fingerprint ORDER BY max(id) DESC`;

function FingerprintFinder({ onChoose }: { onChoose: (fingerprint: string) => void }): VNode {
  const { client } = useSession();
  const [name, setName] = useState('');
  const search = useAction<QueryResult<TokenRow>>();
  const edit = (value: string): void => {
    search.reset();
    setName(value);
  };
  const columns: Column<TokenRow>[] = [
    [
      'Fingerprint',
      ({ fingerprint }) => <button onClick={() => onChoose(fingerprint)}>{fingerprint}</button>,
    ],
    ['First record (UTC)', (row) => time(row.first_recorded)],
    ['Last record (UTC)', (row) => time(row.last_recorded)],
    ['Removed (UTC)', (row) => (row.removed === null ? '' : time(row.removed))],
  ];
  return (
    <>
      <Form onSubmit={() => search.run((signal) => client.query(TOKENS, [name], { signal }))}>
        <Field label="Token name" value={name} onValue={edit} required />
        <button aria-busy={search.busy}>Find fingerprints</button>
      </Form>
      <Loaded from={search}>
        {(rows) => (
          <ListTable
            label="Fingerprints"
            columns={columns}
            rows={rows}
            empty={`The trail has no token named exactly ${quoted(name)}.`}
          />
        )}
      </Loaded>
    </>
  );
}

export function Investigation(): VNode {
  const { client } = useSession();
  const [form, setForm] = useState({ kind: 'Principal' as Kind, name: '', ...ALL_TIMES });
  const search = useAction<QueryResult<SubjectRow>>();
  const edit = (change: Partial<typeof form>): void => {
    search.reset();
    setForm((last) => ({ ...last, ...change }));
  };
  const find = (signal: AbortSignal): Promise<QueryResult<SubjectRow>> => {
    const sql = SUBJECTS.replaceAll('{caller}', CALLERS[form.kind]);
    return client.query<SubjectRow>(sql, [form.name, ...bounds(form), true], { signal });
  };
  return (
    <section class="card stack">
      <h2>Whose events did someone access?</h2>
      <Form onSubmit={() => search.run(find)}>
        <Select
          label="Caller"
          options={Object.keys(CALLERS) as Kind[]}
          value={form.kind}
          onValue={(kind) => edit({ kind })}
        />
        <Field
          label="Name or fingerprint"
          value={form.name}
          onValue={(name) => edit({ name })}
          required
        />
        <PeriodFields value={form} onChange={edit} />
        <button aria-busy={search.busy}>List subjects</button>
      </Form>
      {form.kind === 'Token fingerprint' && (
        <FingerprintFinder onChoose={(name) => edit({ name })} />
      )}
      <Loaded from={search}>{(report) => <Report name={form.name} report={report} />}</Loaded>
    </section>
  );
}

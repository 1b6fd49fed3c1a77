import type { Moment, Value } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { csv, download } from '../download.js';
import { count, plural } from '../format.js';
import { useAction } from '../ui/hooks.js';
import { Field, Form, Loaded, Select, Tabs } from '../ui/parts.js';
import { type Column, ListTable } from '../ui/table.js';
import { Chart } from './chart.js';
import { Editor } from './editor.js';
import { MAX_ROWS, type Result, cell, run } from './run.js';

const MOMENTS = ['Now', 'A time', 'A position'] as const;
const VIEWS = ['Table', 'Chart'] as const;
const CELL_BYTES = 500;

/** The statement outlives the screen, so that the user can look something up and return. */
let draft = 'SELECT name, next_offset AS events\nFROM _streams\nORDER BY events DESC\nLIMIT 20';

export function SqlScreen(): VNode {
  const { client } = useSession();
  const [asOf, setAsOf] = useState<(typeof MOMENTS)[number]>('Now');
  const [time, setTime] = useState(() => new Date().toISOString().slice(0, 19));
  const [position, setPosition] = useState('');
  const [view, setView] = useState<(typeof VIEWS)[number]>('Table');
  const query = useAction<Result>();
  const moment = (): Moment | undefined => {
    if (asOf === 'A position') return { position: BigInt(position) };
    // The whole second is included, so that the time shown for an event finds that event.
    return asOf === 'A time' ? { timestamp: new Date(Date.parse(`${time}Z`) + 999) } : undefined;
  };
  return (
    <>
      <h1>SQL</h1>
      <Form
        class="stack"
        onSubmit={() => query.run((signal) => run(client, draft, moment(), signal))}
      >
        <Editor initial={draft} onChange={(sql) => (draft = sql)} />
        <div class="toolbar">
          <Select label="As of" options={MOMENTS} value={asOf} onValue={setAsOf} />
          {asOf === 'A time' && (
            <Field
              label="Time (UTC)"
              type="datetime-local"
              step={1}
              value={time}
              onValue={setTime}
              required
            />
          )}
          {asOf === 'A position' && (
            <Field
              label="Position"
              pattern="[0-9]+"
              value={position}
              onValue={setPosition}
              required
            />
          )}
          <button class="primary" aria-busy={query.busy}>
            Run
          </button>
          {query.busy && (
            <button type="button" onClick={query.reset}>
              Cancel
            </button>
          )}
          <span class="muted hint">
            Ctrl+Enter runs. The audit trail can record the statement’s text.
          </span>
        </div>
      </Form>
      <Loaded from={query}>
        {(result) => (
          <>
            <Tabs label="Views" options={VIEWS} value={view} onValue={setView} />
            <Summary {...result} />
            {view === 'Table' ? <Rows {...result} /> : <Chart {...result} />}
          </>
        )}
      </Loaded>
    </>
  );
}

function Summary({ columns, rows, position, isTruncated }: Result): VNode {
  const save = (): void => {
    const cells = rows.map((row) => columns.map((column) => cell(row, column)));
    const file = isTruncated ? `query-first-${MAX_ROWS}-rows.csv` : 'query.csv';
    download(file, [csv([columns.map(({ name }) => name), ...cells])]);
  };
  return (
    <>
      <div class="heading">
        <p class="muted" role="status">
          {plural(rows.length, 'row')} as of position {position}. Times are in UTC.
        </p>
        <button onClick={save}>Download CSV</button>
      </div>
      {isTruncated && (
        <p class="notice warn">
          Only the first {count(MAX_ROWS)} rows are shown and downloaded. Narrow the query, or use{' '}
          <code>kimberlite query</code> for the full result.
        </p>
      )}
    </>
  );
}

function Rows({ columns, rows }: Result): VNode {
  const layout = columns.map((column): Column<Value[]> => [
    column.name,
    (row) => cell(row, column, CELL_BYTES)?.toString() ?? <i class="muted">NULL</i>,
    column.isNumeric ? 'number' : 'wrap',
  ]);
  return (
    <ListTable label="Result" columns={layout} rows={rows} empty="The query returned no rows." />
  );
}

import type { EditorView } from '@codemirror/view';
import { type Moment, type Params, QuerySyntaxError, type Value } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useMemo, useRef, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { csv, download } from '../download.js';
import { count, plural, time } from '../format.js';
import { Choices, useChoice } from '../routes.js';
import { useAction } from '../ui/hooks.js';
import { Field, Form, Loaded, Select, Tabs } from '../ui/parts.js';
import { type Column, ListTable, type Order } from '../ui/table.js';
import { Chart } from './chart.js';
import { Editor, insertName } from './editor.js';
import { FieldHint } from './field-hint.js';
import { Parameters } from './parameters.js';
import { MAX_ROWS, type Result, cell, run } from './run.js';
import { type Sample, Samples } from './samples.js';
import { sorted } from './sort.js';
import { type Inputs, errorSpan, parameterValues } from './statement.js';
import { TableList } from './table-list.js';

const MOMENTS = ['Now', 'A time', 'A position'] as const;
const VIEWS = ['Table', 'Chart'] as const;
const CELL_BYTES = 500;
const EXAMPLE = 'SELECT name, next_offset AS events\nFROM _streams\nORDER BY events DESC\nLIMIT 20';

/** The query outlives the screen, so that the user can look something up and return. */
const draft = new Map<string, unknown>();

interface AsOf {
  readonly kind: (typeof MOMENTS)[number];
  readonly time: string;
  readonly position: string;
}

function momentOf({ kind, time, position }: AsOf): Moment | undefined {
  if (kind === 'A position') return { position: BigInt(position) };
  // The whole second is included, so that the time shown for an event finds that event.
  return kind === 'A time' ? { timestamp: new Date(Date.parse(`${time}Z`) + 999) } : undefined;
}

const timeField = (daysAgo: number): string =>
  new Date(Date.now() - daysAgo * 86_400_000).toISOString().slice(0, 19);

export function SqlScreen(): VNode {
  const editor = useRef<EditorView>(null);
  return (
    <Choices.Provider value={draft}>
      <h1>SQL</h1>
      <div class="workbench">
        <Query editor={editor} />
        <TableList onInsert={(name) => editor.current && insertName(editor.current, name)} />
      </div>
    </Choices.Provider>
  );
}

function Query({ editor }: { editor: { current: EditorView | null } }): VNode {
  const { client } = useSession();
  const [sql, setSql] = useChoice('statement', EXAMPLE);
  const [inputs, setInputs] = useChoice<Inputs>('parameters', {});
  const [asOf, setAsOf] = useChoice<AsOf>('as of', {
    kind: 'Now',
    time: timeField(0),
    position: '',
  });
  const [view, setView] = useChoice<(typeof VIEWS)[number]>('view', 'Table');
  const [submitted, setSubmitted] = useState({ sql: '', params: [] as Params });
  const query = useAction<Result>();
  const submit = (text: string, moment: AsOf): void =>
    query.run((signal) => {
      const params = parameterValues(text, inputs);
      setSubmitted({ sql: text, params });
      return run(client, text, params, momentOf(moment), signal);
    });
  const runSample = (sample: Sample): void => {
    const { daysAgo = 0 } = sample;
    const moment: AsOf = { ...asOf, kind: daysAgo ? 'A time' : 'Now', time: timeField(daysAgo) };
    editor.current?.dispatch({
      changes: { from: 0, to: editor.current.state.doc.length, insert: sample.sql },
    });
    setAsOf(moment);
    setView(sample.view);
    query.reset();
    submit(sample.sql, moment);
  };
  const runNow = (): void => {
    const now: AsOf = { ...asOf, kind: 'Now' };
    setAsOf(now);
    submit(sql, now);
  };
  const fix = (from: number, to: number, insert: string): void => {
    editor.current?.dispatch({ changes: { from, to, insert } });
    editor.current?.focus();
    query.reset();
  };
  const error =
    query.error instanceof QuerySyntaxError && sql === submitted.sql
      ? errorSpan(sql, Number(query.error.value))
      : undefined;
  return (
    <section class="stack" aria-label="Query">
      <Samples onChoose={runSample} />
      <Form class="stack" onSubmit={() => submit(sql, asOf)}>
        <Editor initial={sql} error={error} viewRef={editor} onChange={setSql} />
        <Parameters sql={sql} inputs={inputs} onInputs={setInputs} />
        <div class="toolbar">
          <AsOfFields value={asOf} onValue={setAsOf} />
          <button class="primary" aria-busy={query.busy}>
            Run
          </button>
          {query.busy && (
            <button type="button" onClick={query.reset}>
              Cancel
            </button>
          )}
          <span class="muted hint shortcut">or Ctrl+Enter</span>
        </div>
      </Form>
      <Loaded from={query}>
        {(result) => (
          <>
            {result.moment && <Past result={result} onNow={runNow} />}
            <Tabs label="Views" options={VIEWS} value={view} onValue={setView} />
            <Output result={result} hasChart={view === 'Chart'} />
          </>
        )}
      </Loaded>
      {error && <FieldHint {...submitted} errorAt={error.from} onFix={fix} />}
    </section>
  );
}

function AsOfFields({ value, onValue }: { value: AsOf; onValue: (value: AsOf) => void }): VNode {
  return (
    <>
      <Select
        label="As of"
        options={MOMENTS}
        value={value.kind}
        onValue={(kind) => onValue({ ...value, kind })}
      />
      {value.kind === 'A time' && (
        <Field
          label="Time (UTC)"
          type="datetime-local"
          step={1}
          value={value.time}
          onValue={(time) => onValue({ ...value, time })}
          required
        />
      )}
      {value.kind === 'A position' && (
        <Field
          label="Position"
          pattern="[0-9]+"
          value={value.position}
          onValue={(position) => onValue({ ...value, position })}
          required
        />
      )}
    </>
  );
}

function momentText({ moment, position }: Result): string {
  const date = moment && 'timestamp' in moment ? moment.timestamp : undefined;
  return date ? `${time(Math.floor(date.getTime() / 1000))} UTC` : `position ${position}`;
}

/** The choice of a moment outlasts the statement for which it was made, so it is easily missed. */
function Past({ result, onNow }: { result: Result; onNow: () => void }): VNode {
  return (
    <div class="notice warn heading">
      <p>This result shows the database at {momentText(result)}, without any later events.</p>
      <button onClick={onNow}>Run as of now</button>
    </div>
  );
}

function Summary(result: Result): VNode {
  const { columns, rows, isTruncated } = result;
  const save = (): void => {
    const cells = rows.map((row) => columns.map((column) => cell(row, column)));
    const file = isTruncated ? `query-first-${MAX_ROWS}-rows.csv` : 'query.csv';
    download(file, [csv([columns.map(({ name }) => name), ...cells])]);
  };
  return (
    <>
      <div class="heading">
        <p class="muted" role="status">
          {plural(rows.length, 'row')} as of {momentText(result)}. Times are in UTC.
        </p>
        <button onClick={save}>Download CSV</button>
      </div>
      {isTruncated && (
        <p class="notice warn">
          Only the first {count(MAX_ROWS)} rows are shown and downloaded, so they cannot be sorted
          here. Add <code>ORDER BY</code>, narrow the query, or use <code>kimberlite query</code>{' '}
          for the full result.
        </p>
      )}
    </>
  );
}

/** The table, the chart and the download have the same order. */
function Output({ result, hasChart }: { result: Result; hasChart: boolean }): VNode {
  const [order, onOrder] = useState<Order>();
  const rows = useMemo(() => (order ? sorted(result, order) : result.rows), [result, order]);
  const layout = result.columns.map((column): Column<Value[]> => [
    column.name,
    (row) => cell(row, column, CELL_BYTES)?.toString() ?? <i class="muted">NULL</i>,
    column.isNumeric ? 'number' : 'wrap',
  ]);
  return (
    <>
      <Summary {...result} rows={rows} />
      {hasChart ? (
        <Chart {...result} rows={rows} />
      ) : (
        <ListTable
          label="Result"
          columns={layout}
          rows={rows}
          // The largest of the first rows would look like the largest of all.
          sorting={result.isTruncated ? undefined : { order, onOrder }}
          empty="The query returned no rows."
        />
      )}
    </>
  );
}

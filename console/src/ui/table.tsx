/** Tables that hold one page at a time. */

import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { visible } from '../format.js';
import { useChoice } from '../routes.js';
import { useLoad } from './hooks.js';
import { Loaded } from './parts.js';

export const PAGE_ROWS = 50;
const CELL_CHARACTERS = 500;

export type Column<R> = readonly [
  title: string,
  cell: (row: R) => ComponentChildren,
  style?: 'number' | 'data' | 'wrap' | 'field' | 'field number' | 'pinned' | undefined,
];

export interface Order {
  readonly index: number;
  readonly isDescending: boolean;
}

interface Sorting {
  order: Order | undefined;
  onOrder: (order: Order | undefined) => void;
}

interface Layout<R> {
  label: string;
  /** The columns, or a function that chooses them for a page. */
  columns: readonly Column<R>[] | ((rows: readonly R[]) => readonly Column<R>[]);
  /** Turns the titles into buttons. The caller sorts the rows. */
  sorting?: Sorting | undefined;
  /** The message for a table without rows. */
  empty: string;
}

function shown(cell: ComponentChildren): ComponentChildren {
  if (typeof cell !== 'string') return cell;
  return visible(cell.length > CELL_CHARACTERS ? `${cell.slice(0, CELL_CHARACTERS)}…` : cell);
}

/** A title's button selects ascending, descending and the original order in turn. */
function Header<R>(props: {
  column: Column<R>;
  index: number;
  sorting: Sorting | undefined;
}): VNode {
  const { column, index, sorting } = props;
  const [title, , style] = column;
  const order = sorting?.order?.index === index ? sorting.order : undefined;
  const next = order?.isDescending ? undefined : { index, isDescending: order !== undefined };
  return (
    <th scope="col" class={style} aria-sort={order && (next ? 'ascending' : 'descending')}>
      {sorting ? (
        <button onClick={() => sorting.onOrder(next)}>{shown(title)}</button>
      ) : (
        shown(title)
      )}
    </th>
  );
}

export function Table<R>(props: Layout<R> & { rows: readonly R[] }): VNode {
  const { label, empty, rows, sorting } = props;
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  const columns = typeof props.columns === 'function' ? props.columns(rows) : props.columns;
  // The arrow keys scroll a wide table only while it has the focus.
  return (
    <div class="table" role="group" aria-label={`${label} table`} tabIndex={0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map((column, index) => (
              <Header column={column} index={index} sorting={sorting} />
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr>
              {columns.map(([, cell, style]) => (
                <td class={style}>{shown(cell(row))}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export interface Page<R> {
  readonly rows: readonly R[];
  readonly hasMore: boolean;
}

/** Creates a page from the result of a query with `LIMIT PAGE_ROWS + 1`. */
export function pageOf<R>(rows: readonly R[]): Page<R> {
  return { rows: rows.slice(0, PAGE_ROWS), hasMore: rows.length > PAGE_ROWS };
}

function Pager(props: {
  index: number;
  hasMore: boolean;
  onStep: (step: number) => void;
}): VNode | null {
  const { index, hasMore, onStep } = props;
  if (index === 0 && !hasMore) return null;
  // A button with `disabled` would lose the focus on the last page.
  const button = (title: string, step: number, isEnabled: boolean): VNode => (
    <button aria-disabled={!isEnabled} onClick={() => isEnabled && onStep(step)}>
      {title}
    </button>
  );
  return (
    <div class="pager">
      <span class="muted" role="status">
        Page {index + 1}
      </span>
      {button('Previous', -1, index > 0)}
      {button('Next', 1, hasMore)}
    </div>
  );
}

interface Source<R, K> {
  /** The name under which Back restores the page. It must change with the filter. */
  choice?: string;
  keyOf: (row: R) => K;
  /** Loads the rows after a key, or the first rows. */
  load: (after: K | undefined, signal: AbortSignal) => Promise<Page<R>>;
}

/** Loads each page by the key of the row before it. Change its `key` to start over. */
export function PagedTable<R, K>({
  load,
  keyOf,
  choice,
  ...layout
}: Layout<R> & Source<R, K>): VNode {
  const [keys, setKeys] = useChoice<readonly K[]>(choice, []);
  const page = useLoad((signal) => load(keys.at(-1), signal), [keys]);
  const last = page.value?.rows.at(-1);
  const onStep = (step: number): void => {
    if (step < 0) setKeys(keys.slice(0, -1));
    else if (last !== undefined && !page.busy) setKeys([...keys, keyOf(last)]);
  };
  return (
    <>
      <Loaded from={page}>{({ rows }) => <Table {...layout} rows={rows} />}</Loaded>
      <Pager index={keys.length} hasMore={page.value?.hasMore ?? false} onStep={onStep} />
    </>
  );
}

/** Pages through rows that are already in memory. */
export function ListTable<R>({ rows, ...layout }: Layout<R> & { rows: readonly R[] }): VNode {
  const [wanted, setIndex] = useState(0);
  useLayoutEffect(() => setIndex(0), [layout.sorting?.order]);
  const index = wanted * PAGE_ROWS < rows.length ? wanted : 0;
  const end = (index + 1) * PAGE_ROWS;
  return (
    <>
      <Table {...layout} rows={rows.slice(end - PAGE_ROWS, end)} />
      <Pager index={index} hasMore={end < rows.length} onStep={(step) => setIndex(index + step)} />
    </>
  );
}

/** A bar chart with one bar per row. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { visible } from '../format.js';
import { Select } from '../ui/parts.js';
import { type Result, type ResultColumn, cell } from './run.js';

const MAX_BARS = 400;
const LABEL_WIDTH = 125;
const LABEL_CHARACTERS = 19;
const PLOT = { left: 50, top: 12, height: 260 };
const AXIS_FORMAT = new Intl.NumberFormat('en-US', {
  notation: 'compact',
  maximumSignificantDigits: 3,
});

/** Returns round numbers that span zero and all values. */
export function ticks(values: readonly number[]): number[] {
  const low = Math.min(0, ...values);
  const high = Math.max(0, ...values);
  const rough = high / 5 - low / 5;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= rough) ?? 10);
  if (step === 0) return [0, 1];
  const first = Math.floor(low / step);
  return Array.from({ length: Math.ceil(high / step) - first + 1 }, (_, i) => (first + i) * step);
}

export function Chart({ columns, rows }: Result): VNode {
  const numeric = columns.filter((column) => column.isNumeric);
  const [x, setX] = useState(columns[0]);
  const [y, setY] = useState(numeric.at(-1));
  if (x === undefined || y === undefined)
    return <p class="empty">A chart needs a column of numbers.</p>;
  const name = (column: ResultColumn): string => column.name;
  const bars = rows.slice(0, MAX_BARS).map((row) => ({
    label: visible(String(cell(row, x, 100) ?? 'NULL').slice(0, 100)),
    value: Number(row[y.index] ?? NaN),
    exact: String(row[y.index]),
  }));
  return (
    <div class="card stack">
      <div class="toolbar">
        <Select label="Labels" options={columns} name={name} value={x} onValue={setX} />
        <Select label="Values" options={numeric} name={name} value={y} onValue={setY} />
        {rows.length > MAX_BARS && (
          <span class="muted hint">The chart shows the first {MAX_BARS} rows.</span>
        )}
      </div>
      <Bars title={`${y.name} by ${x.name}`} bars={bars} />
    </div>
  );
}

interface Bar {
  label: string;
  value: number;
  /** The value with all of its digits. */
  exact: string;
}

function Bars({ title, bars }: { title: string; bars: Bar[] }): VNode {
  const { left, top, height } = PLOT;
  // The picture is scaled to its card, so a wide one would have illegible text on a phone.
  const width = Math.max(Math.min(innerWidth - 130, 1000), 2 * LABEL_WIDTH);
  const axis = ticks(bars.map((bar) => bar.value).filter(Number.isFinite));
  const [low, high] = [Math.min(...axis), Math.max(...axis)];
  const y = (value: number): number => top + (height * (high - value)) / (high - low);
  const slot = width / bars.length;
  const barWidth = Math.min(slot * 0.75, 80);
  const labelEvery = Math.ceil(bars.length / Math.floor(width / LABEL_WIDTH));
  return (
    <svg
      class="chart"
      role="img"
      aria-label={title}
      viewBox={`0 0 ${width + 2 * left} ${top + height + 30}`}
    >
      {axis.map((tick) => (
        <g transform={`translate(${left} ${y(tick)})`}>
          <line x2={width} />
          <text x={-10} y={4} text-anchor="end">
            {AXIS_FORMAT.format(tick)}
          </text>
        </g>
      ))}
      {bars.map(({ label, value, exact }, index) => (
        <g transform={`translate(${left + slot * (index + 0.5)})`}>
          {Number.isFinite(value) && (
            <rect
              x={-barWidth / 2}
              width={barWidth}
              y={y(Math.max(value, 0))}
              height={Math.abs(y(value) - y(0))}
            >
              <title>{`${label}: ${exact}`}</title>
            </rect>
          )}
          {index % labelEvery === 0 && (
            <text y={top + height + 22} text-anchor="middle">
              {label.length > LABEL_CHARACTERS ? `${label.slice(0, LABEL_CHARACTERS - 1)}…` : label}
            </text>
          )}
        </g>
      ))}
    </svg>
  );
}

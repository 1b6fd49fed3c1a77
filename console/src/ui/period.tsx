/** The fields for a range of times. */

import type { VNode } from 'preact';
import { Field } from './parts.js';

/** The values of two time fields, which are in UTC and have whole minutes. Either may be empty. */
export type Period = Readonly<Record<'since' | 'until', string>>;

export const ALL_TIMES: Period = { since: '', until: '' };

const MAX_NS = 2n ** 63n - 1n;

function nanoseconds(value: string, addedNs: bigint): bigint {
  const ms = Date.parse(`${value}Z`);
  if (Number.isNaN(ms)) throw new Error(`${value} is not a valid time.`);
  const ns = BigInt(ms) * 1_000_000n + addedNs;
  return ns < 0n ? 0n : ns > MAX_NS ? MAX_NS : ns;
}

/** Returns the first and the last nanosecond of a period, which includes all of its last minute. */
export function bounds({ since, until }: Period): [bigint, bigint] {
  const first = since ? nanoseconds(since, 0n) : 0n;
  const last = until ? nanoseconds(until, 59_999_999_999n) : MAX_NS;
  if (last < first) throw new Error('The period ends before it starts.');
  return [first, last];
}

export function PeriodFields(props: {
  value: Period;
  onChange: (change: Partial<Period>) => void;
}): VNode {
  const field = (label: string, end: keyof Period): VNode => (
    <Field
      label={label}
      type="datetime-local"
      value={props.value[end]}
      onValue={(value) => props.onChange({ [end]: value })}
    />
  );
  return (
    <>
      {field('From (UTC)', 'since')}
      {field('Until (UTC)', 'until')}
    </>
  );
}

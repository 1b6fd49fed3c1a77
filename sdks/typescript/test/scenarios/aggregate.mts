/** The scenario driver's call `aggregate`, whose state is the sum of the events' amounts. */

import { type Client, InvalidArgumentError } from '@kimberlite/client';
import {
  Aggregate,
  EventCodec,
  type Executed,
  type Snapshot,
  executeAll,
} from '@kimberlite/client/typed';
import type { Arguments } from './values.mjs';

interface Added {
  type: 'added' | 'closed';
  data: { amount: number };
}

const codec = new EventCodec<Added>(
  { added: null, closed: null },
  { upcasters: { ended: ['closed', ({ total }) => ({ amount: total })] } },
);

function evolve(total: number, { type, data }: Added): number {
  if (type === 'added' && data.amount === 13) throw new InvalidArgumentError('rejected');
  return (type === 'added' ? total : 0) + data.amount;
}

const optional = (a: Arguments, key: string): number | undefined =>
  a.has(key) ? a.number(key) : undefined;

const added = (amounts: number[] = []): Added[] =>
  amounts.map((amount) => ({ type: 'added', data: { amount } }));

/** `prefix` selects the arguments of the step's own part, or of the other one. */
function snapshotOf(a: Arguments, prefix: string): Snapshot<number> | undefined {
  if (!a.has(`${prefix}snapshot`)) return undefined;
  const [state = 0, resumeOffset = 0, position = 0, eventCount = 0, lastOffset = 0, ...rest] =
    a.numbers(`${prefix}snapshot`);
  const [time, version, whole] = rest;
  const place = { stream: a.stream(`${prefix}stream`), subject: a.text(`${prefix}subject`) };
  const last = { lastOffset, lastTimestampNs: String(time), version, whole: whole === 1 };
  return { state, ...place, resumeOffset, position, eventCount, ...last };
}

function partOf(sum: Aggregate<number, Added>, a: Arguments, prefix: string) {
  const stream = a.stream(`${prefix}stream`);
  const subject = a.text(`${prefix}subject`);
  const expectedVersion = optional(a, `${prefix}if_version`);
  return a.flag(`${prefix}append_only`)
    ? sum.appendOnly(stream, { subject })
    : sum.part(stream, { subject, snapshot: snapshotOf(a, prefix), expectedVersion });
}

/** Returns the events of the other part, of the step's own, and of any stray one. */
function decision(a: Arguments, total: number): Added[][] {
  if (total < (optional(a, 'reject_below') ?? 0)) throw new InvalidArgumentError('insufficient');
  if (total < (optional(a, 'skip_below') ?? 0)) return [[], []];
  const closed: Added[] = a.flag('close') ? [{ type: 'closed', data: { amount: total } }] : [];
  const lists = [added(a.numbers('other_add')), [...closed, ...added(a.numbers('add'))]];
  return a.flag('stray') ? [...lists, added([1])] : lists;
}

/** `call` makes the calls that compete with a decision. */
export async function aggregate(
  client: Client,
  a: Arguments,
  call: (op: string, a: Arguments) => unknown,
): Promise<unknown> {
  const sum = new Aggregate({
    codec,
    initial: () => 0,
    evolve,
    copy: a.flag('without_copy') ? undefined : (total: number) => total,
    summaryType: a.flag('summaries') ? 'closed' : undefined,
    maxAttempts: a.number('max_attempts'),
    skipRemoved: a.flag('skip_removed'),
  });
  const decidedOn: number[] = [];
  const steps = a.records('during_decide');
  const decide = async (totals: (number | undefined)[]): Promise<Added[][]> => {
    const nested = steps.shift();
    if (nested) await call(nested.text('op'), nested.record('args'));
    decidedOn.push(...totals.filter((total) => total !== undefined));
    return decision(a, totals.at(-1) ?? 0);
  };
  const stream = a.stream('stream');
  const options = { ...a.call, subject: a.text('subject'), snapshot: snapshotOf(a, '') };
  const command = {
    requestId: a.text('request_id'),
    fingerprint: a.text('fingerprint'),
    metadataJson: a.text('command_metadata'),
  };
  let s: Executed<number | undefined>;
  if (a.has('other_stream')) {
    const parts = [partOf(sum, a, 'other_'), partOf(sum, a, '')] as const;
    const decideAll = (totals: (number | undefined)[]) => decide(totals) as Promise<never>;
    [, s] = await executeAll(client, parts, decideAll, { ...a.call, ...command });
  } else if (a.has('add')) {
    const all = { ...options, ...command, expectedVersion: optional(a, 'if_version') };
    s = await sum.execute(client, stream, async (total) => (await decide([total]))[1] ?? [], all);
  } else {
    const asOf = a.has('as_of_time_ns')
      ? new Date(Number(a.time('as_of_time_ns') / 1_000_000n))
      : optional(a, 'as_of');
    s = await sum.load(client, stream, { ...options, asOf });
  }
  const last = [s.lastOffset, BigInt(s.lastTimestampNs), s.version, Number(s.whole)];
  const outcome = a.has('add') ? [s.commitPosition, s.repeated] : [0, false];
  return [[s.state ?? 0, s.resumeOffset, s.position, s.eventCount, ...last], decidedOn, ...outcome];
}

/** What the SDK adds to the library's step: states, snapshots, spans and arguments. */

import assert from 'node:assert/strict';
import './addon.mjs';
import {
  type Client,
  DataClass,
  EventIdConflictError,
  InvalidArgumentError,
  OffsetMismatchError,
} from '@kimberlite/client';
import { instrument } from '@kimberlite/client/opentelemetry';
import { testClient } from '@kimberlite/client/testing';
import { Aggregate, type CommandOptions, EventCodec, executeAll } from '@kimberlite/client/typed';
import * as sdk from '@opentelemetry/sdk-trace';
import { test } from '../test/harness.mjs';

type Entry =
  { type: 'added'; data: { amount: number } } | { type: 'closed'; data: { amounts: number[] } };

let copies = 0;
let evolved: number[] = [];

const list = new Aggregate({
  codec: new EventCodec<Entry>(
    { added: null, closed: null },
    { upcasters: { 'closed.v1': ['closed.v2', (x) => x], 'closed.v2': ['closed', (x) => x] } },
  ),
  initial: (): number[] => [],
  evolve: (state, { type, data }) => {
    if (type === 'closed') return data.amounts;
    state.push(data.amount);
    evolved.push(data.amount);
    if (data.amount === 13) throw new RangeError('unlucky');
    return state;
  },
  copy: (state) => (copies++, [...state]),
  createStream: DataClass.NonPHI,
  summaryType: 'closed',
});

const added = (...amounts: number[]): Entry[] =>
  amounts.map((amount) => ({ type: 'added', data: { amount } }));

const add = (client: Client, amount: number, options: CommandOptions<number[]> = {}) =>
  list.execute(client, 's', () => added(amount), { subject: 'a', ...options });

test('only a snapshot is copied, and a conflict loads a modified state again', async () => {
  await using client = await testClient();
  const losesOnce = async (state: number[]) => {
    if (state.length === 0) await add(client, 1);
    return added(2);
  };
  copies = 0;
  const snapshot = await list.execute(client, 's', losesOnce, { subject: 'a' });
  assert.deepEqual([snapshot.state, copies], [[1, 2], 0]);
  const after = await add(client, 3, { snapshot });
  assert.deepEqual([snapshot.state, after.state, copies], [[1, 2], [1, 2, 3], 1]);
  evolved = [];
  assert.deepEqual((await add(client, 4, { snapshot })).state, [1, 2, 3, 4]);
  assert.deepEqual(evolved, [4, 3, 4]);
});

test('a refusal on a stale snapshot does not stand', async () => {
  for (const refuse of [() => assert.fail(), () => [], () => added(7, 13)]) {
    await using client = await testClient();
    const snapshot = await add(client, 1);
    await add(client, 2);
    const decide = (state: number[]) => (state.includes(2) ? added(3) : refuse());
    const result = await list.execute(client, 's', decide, { subject: 'a', snapshot });
    await assert.rejects(add(client, 13, { snapshot: result }), /unlucky/);
    assert.deepEqual([snapshot.state, result.state], [[1], [1, 2, 3]]);
  }
});

test('a failure in one part appends to none', async () => {
  await using client = await testClient();
  const a = list.part('s', { subject: 'a', snapshot: await add(client, 1) });
  const b = list.part('s', { subject: 'b', snapshot: await add(client, 1, { subject: 'b' }) });
  const run = (lists: Entry[][]) => executeAll(client, [a, b], () => lists as never);
  await assert.rejects(run([added(2), added(13)]), /unlucky/);
  await assert.rejects(run([added(2), [], added(3)]), InvalidArgumentError);
  assert.equal((await client.read('s')).length, 2);
});

test('parts share a page, have versions, and may be append-only', async () => {
  await using client = await testClient();
  const { version } = await add(client, 1);
  await add(client, 500, { subject: 'b' });
  const parts = [
    list.part('s', { subject: 'b' }),
    list.appendOnly('s', { subject: 'fees' }),
    list.part('s', { subject: 'a', expectedVersion: version }),
  ] as const;
  const run = () => executeAll(client, parts, () => [[], added(13), added(2)]);
  const results = await run();
  const states = results.map(({ state }) => state);
  assert.deepEqual(states, [[500], undefined, [1, 2]]);
  assert.equal(results[1].commitPosition, results[2].commitPosition);
  await assert.rejects(run(), OffsetMismatchError);
});

test('a fingerprint is bytes or a string', async () => {
  await using client = await testClient();
  const pay = (fingerprint: Uint8Array | string) => add(client, 1, { requestId: 'r', fingerprint });
  await pay('é');
  assert.equal((await pay(Buffer.from('é'))).repeated, true);
  await assert.rejects(pay('other'), EventIdConflictError);
  await assert.rejects(pay({} as never), /fingerprint must be/);
});

test('a load starts at a summary of an old type', async () => {
  await using client = await testClient();
  const old = ['?', { data: '{"amounts":[4]}', type: 'closed.v1' }];
  await client.append('s', old, { createStream: DataClass.NonPHI });
  assert.deepEqual((await list.load(client, 's')).state, [4]);
});

test('a past state has a position or a time', async () => {
  await using client = await testClient();
  const { commitPosition } = await add(client, 1);
  const at = async (asOf: number | Date) =>
    (await list.load(client, 's', { subject: 'a', asOf })).state;
  assert.deepEqual(await at((await client.read('s'))[0]?.timestamp ?? 0), [1]);
  await add(client, 2);
  assert.deepEqual([await at(0), await at(new Date(-1)), await at(commitPosition)], [[], [], [1]]);
  await assert.rejects(at(new Date(NaN)), /invalid Date/);
});

test('a snapshot of an earlier release is loaded again', async () => {
  await using client = await testClient();
  const snapshot = { ...(await add(client, 1)), state: [99], version: undefined, whole: undefined };
  assert.deepEqual((await add(client, 2, { snapshot })).state, [1, 2]);
});

test('a traced command has a span for each step, and passes its context on', async () => {
  await using client = await testClient();
  const exporter = new sdk.InMemorySpanExporter();
  const spanProcessors = [new sdk.SimpleSpanProcessor({ exporter })];
  const tracerProvider = new sdk.TracerProvider({ spanProcessors });
  instrument(client, { tracerProvider, propagate: true });
  await executeAll(client, [list.part('s'), list.part('t')], () => [added(1), added(2)]);
  const spans = exporter.getFinishedSpans();
  assert.equal(spans.map(({ name }) => name).join(), 'read,append');
  const traceparent = (await client.read('t'))[0]?.metadata?.['traceparent'];
  assert.match(String(traceparent), new RegExp(`-${spans[1]?.spanContext().spanId ?? 'none'}-`));
});

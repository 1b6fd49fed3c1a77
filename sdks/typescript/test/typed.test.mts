/** Typed events and aggregates. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { inspect } from 'node:util';
import './addon.mjs';
import {
  CancelledError,
  type Client,
  DataClass,
  ErrorReason,
  OffsetMismatchError,
  type StreamId,
  StreamNotFoundError,
} from '@kimberlite/client';
import { recordedEvent, testClient } from '@kimberlite/client/testing';
import { Aggregate, EventCodec, EventDecodeError, type TypedEvent } from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

type Entry =
  | { type: 'opened'; data: { at: Date } }
  | { type: 'deposited'; data: { amount: number; note?: string | undefined } }
  | { type: 'closed'; data: object };

interface Case {
  name: string;
  type: string | null;
  data: string;
  decoded?: TypedEvent | null;
  error?: string;
}

function text(value: unknown, pattern = /^/): string {
  assert.match(value as string, pattern);
  return value as string;
}

const codec = new EventCodec<Entry>(
  {
    opened: ({ id, at, limit, tier, owner, active }) => {
      const { name, tags } = owner as { name: unknown; tags: unknown[] };
      const day = text(at).slice(0, 10);
      assert.ok(typeof active === 'boolean' && new Date(day).toISOString().startsWith(day));
      return {
        id: text(id, /^[\da-f-]{36}$/),
        at: new Date(text(at, /(Z|[+-]\d\d:\d\d)$/)),
        limit: text(limit, /^[\d.]+$/),
        tier: text(tier, /^(basic|gold)$/),
        owner: { name: text(name), tags: tags.map((tag) => text(tag)) },
        active,
      };
    },
    deposited: ({ amount, note = null }) => {
      assert.ok(Number.isSafeInteger(amount), String(amount));
      return { amount: amount as number, note: note === null ? undefined : text(note) };
    },
    closed: null,
  },
  {
    upcasters: {
      'deposited.v1': ['deposited.v2', ({ euros }) => ({ cents: 100 * Number(euros) })],
      'deposited.v2': ['deposited', ({ cents }) => ({ amount: cents })],
    },
    ignore: ['viewed'],
  },
);

function evolve(state: number[], event: Entry): number[] {
  state.push(event.type === 'deposited' ? event.data.amount : -1);
  return state;
}

const definition = { codec, initial: (): number[] => [], evolve };
const amounts = new Aggregate({ ...definition, copy: structuredClone });
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const deposit = (amount: number): Entry => ({ type: 'deposited', data: { amount } });
const count = (state: number[]): Entry[] => [deposit(state.length)];

/** Runs a test on a whole stream and on a subject. */
function inBothScopes(
  name: string,
  body: (client: Client, id: StreamId, subject?: string) => Promise<void>,
): void {
  for (const subject of [undefined, 'account/7']) {
    test(`${name} (${subject ?? 'stream'})`, async () => {
      await using client = await testClient();
      await body(client, await client.createStream('events', DataClass.NonPHI), subject);
    });
  }
}

test('the shared cases pass', () => {
  const file = new URL('../../../test-fixtures/typed-events.json', import.meta.url);
  const { cases } = JSON.parse(readFileSync(file, 'utf8')) as { cases: Case[] };
  for (const { name, type, data, decoded, error: why } of cases) {
    const decode = () => codec.decode(recordedEvent({ type: type ?? undefined, data }, 3), 's');
    if (why === undefined) {
      const value = decode();
      const event = value && codec.encode(value);
      const found = event && { ...event, data: JSON.parse(event.data as string) as unknown };
      assert.deepEqual(found ?? null, decoded, name);
    } else {
      const reason = why === 'unknown_type' ? ErrorReason.UnknownType : ErrorReason.InvalidData;
      assert.throws(decode, { reason, stream: 's', offset: 3, eventType: type ?? undefined }, name);
      assert.throws(decode, (error) => !inspect(error).includes('SECRET'), name);
    }
  }
});

test('data that JSON or UTF-8 would change is rejected', () => {
  for (const value of [NaN, 1n, new Date(), new Map(), [new Set()], Buffer.from('a')]) {
    assert.throws(() => codec.encode({ type: 'closed', data: { value } }), /cannot encode/);
  }
  const data = Buffer.from('{"a":"\xff"}', 'latin1');
  assert.throws(() => codec.decode(recordedEvent({ type: 'closed', data })), EventDecodeError);
  assert.ok(codec.decode(recordedEvent({ type: 'closed', data: '{"a":"\uFFFD"}' })));
});

test('a recorded event equals one that was read', async () => {
  await using client = await testClient();
  const event = codec.encode(deposit(1), { subject: 'a', time: new Date(0), metadata: { a: 1 } });
  await client.append(await client.createStream('events', DataClass.NonPHI), [event]);
  const [read] = await client.read('events');
  assert.deepEqual(recordedEvent(event, 0, read?.timestampNs), read);
});

inBothScopes('invalid arguments are rejected', async (client, id, subject) => {
  assert.throws(() => new EventCodec({ a: null }, { ignore: ['a'] }), /twice/);
  assert.throws(() => new EventCodec({}, { upcasters: { a: ['a', (x) => x] } }), /reaches no/);
  assert.throws(() => new Aggregate({ ...definition, maxAttempts: NaN }), /maxAttempts/);
  // @ts-expect-error -- Old types cannot be written.
  assert.throws(() => codec.encode({ type: 'deposited.v2', data: {} }), /not registered/);
  // @ts-expect-error -- Ignoring this option would load the whole stream.
  await assert.rejects(amounts.load(client, id, { subjects: ['a'] }), /subjects/);
  await assert.rejects(amounts.load(client, id, { subject: '' }), /empty/);
  const snapshot = await amounts.load(client, id, { subject });
  await assert.rejects(amounts.load(client, id, { subject: 'b', snapshot }), /another/);
  await assert.rejects(new Aggregate(definition).load(client, id, { subject, snapshot }), /copy/);
});

inBothScopes('concurrent commands share a snapshot', async (client, id, subject) => {
  const snapshot = await amounts.execute(client, id, () => range(1001).map(deposit), { subject });
  await Promise.all(range(10).map(() => amounts.execute(client, id, count, { subject, snapshot })));
  assert.deepEqual((await amounts.load(client, id, { subject })).state, range(1011));
  assert.deepEqual(snapshot.state, range(1001));
});

inBothScopes('a primitive state reads only new events', async (client, id, subject) => {
  let evolved = 0;
  const counting = new Aggregate({
    codec,
    initial: () => 0,
    maxAttempts: 5,
    evolve: (total) => {
      evolved += 1;
      return total + 1;
    },
  });
  const decide = async () => count((await amounts.execute(client, id, count, { subject })).state);
  await assert.rejects(counting.execute(client, id, decide, { subject }), OffsetMismatchError);
  // Each of the 5 attempts applies its own event, and each retry reads one more.
  assert.equal(evolved, 5 + 4);
});

inBothScopes('a cancellation ends a command', async (client, id, subject) => {
  const controller = new AbortController();
  let decisions = 0;
  const decide = () => {
    decisions += 1;
    controller.abort();
    return [deposit(1)];
  };
  const { signal } = controller;
  await assert.rejects(amounts.execute(client, id, decide, { subject, signal }), CancelledError);
  assert.equal(decisions, 1);
});

inBothScopes('a decision must be an array', async (client, id, subject) => {
  for (const decision of [undefined, deposit(1)]) {
    const decide = () => decision as never;
    await assert.rejects(amounts.execute(client, id, decide, { subject }), /decide must/);
  }
});

inBothScopes('a snapshot is used only in its own history', async (client, id, subject) => {
  const saved = await amounts.execute(client, id, () => [7, 8].map(deposit), { subject });
  const snapshot = JSON.parse(JSON.stringify({ ...saved, state: [9] })) as typeof saved;
  const options = { subject, snapshot };
  assert.deepEqual((await amounts.execute(client, id, count, options)).state, [9, 1]);
  await using other = await testClient();
  await other.createStream('events', DataClass.NonPHI);
  for (const length of [1, 2, 3]) {
    assert.deepEqual((await amounts.execute(other, id, count, options)).state, range(length));
  }
});

inBothScopes('the first command creates a missing stream', async (client, _, subject) => {
  await assert.rejects(amounts.load(client, 'new', { subject }), StreamNotFoundError);
  const creating = new Aggregate({
    ...definition,
    copy: structuredClone,
    createStream: DataClass.PHI,
  });
  const snapshot = await creating.load(client, 'new', { subject });
  await assert.rejects(client.subscribe('new'), StreamNotFoundError);
  await Promise.all(
    range(4).map(() => creating.execute(client, 'new', count, { subject, snapshot })),
  );
  assert.deepEqual((await amounts.load(client, 'new', { subject })).state, range(4));
  assert.equal((await client.streamInfo('new')).dataClass, DataClass.PHI);
  await using subscription = await client.subscribe('new', { fromOffset: 3 });
  assert.equal((await subscription.nextEvents()).length, 1);
});

inBothScopes('a page decodes like its events', async (client, id, subject) => {
  const event = (note: string, encoding: BufferEncoding = 'utf8') => ({
    type: 'deposited',
    subject,
    data: Buffer.from(`{"amount":1,"note":"${note}"}`, encoding),
    metadata: { note },
  });
  await client.append(id, [
    event('é'),
    { type: 'viewed', subject, data: '?' },
    event('\uFFFD'),
    event('a'),
    event('b'),
  ]);
  assert.deepEqual((await amounts.load(client, id, { subject })).state, [1, 1, 1, 1]);
  const other = await client.createStream('other', DataClass.NonPHI);
  await client.append(other, [event('a'), event('é', 'latin1')]);
  await assert.rejects(amounts.load(client, other, { subject }), {
    name: 'EventDecodeError',
    offset: 1,
  });
});

inBothScopes('a request id makes a command safe to repeat', async (client, id, subject) => {
  const options = { subject, requestId: 'r1', metadata: { user: 'ann' } };
  const first = await amounts.execute(client, id, () => [7, 8].map(deposit), options);
  await amounts.execute(client, id, count, { subject });
  const again = await amounts.execute(client, id, () => assert.fail('decided'), options);
  assert.deepEqual([first.repeated, again.repeated, again.state], [false, true, [7, 8, 2]]);
  const events = await client.read(id, { types: ['deposited'] });
  const users = events.map((event) => event.metadata?.['user']);
  assert.deepEqual(users, ['ann', 'ann', undefined]);
  assert.equal(first.commitPosition, events[0]?.position);
  assert.equal(again.commitPosition, first.commitPosition);
  assert.equal(again.version, (await amounts.load(client, id, { subject })).version);
  const stored = JSON.parse(JSON.stringify(again)) as typeof again;
  for (const copy of [{ ...again }, structuredClone(again), stored]) {
    assert.deepEqual(
      [copy.repeated, copy.version, copy.commitPosition],
      [true, again.version, first.commitPosition],
    );
  }
  await assert.rejects(
    amounts.execute(client, id, count, { requestId: '' }),
    /request.?id is empty/i,
  );
});

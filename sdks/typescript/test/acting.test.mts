/** Clients that act for a person: every call names the person, and nothing has to be closed. */

import assert from 'node:assert/strict';
import './addon.mjs';
import { type Client, DataClass, type StreamId } from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test } from '../test/harness.mjs';

type Calls = Readonly<Record<string, (client: Client, stream: StreamId) => Promise<unknown>>>;

const X = { data: 'x', type: 'x' };
const FILTER = { types: ['x'] };
const key = async (client: Client) => ({ producerId: await client.openProducer(), sequence: 1 });

const WRITES: Calls = {
  append: (client, s) => client.append(s, [X]),
  appendResult: (client, s) => client.appendResult(s, [X]),
  appendWithKey: async (client, s) => client.appendResult(s, [X], { key: await key(client) }),
  transact: (client, streamId) => client.transact([{ streamId, events: [X] }]),
  transactWithKey: async (client, streamId) =>
    client.transact([{ streamId, events: [X] }], { key: await key(client) }),
};

const READS: Calls = {
  read: (client, s) => client.read(s),
  filteredRead: (client, s) => client.readPage(s, FILTER),
  events: (client, s) => client.events(s).next(),
  filteredPages: (client, s) => client.pages(s, FILTER).next(),
  subscribe: async (client, s) => (await client.subscribe(s)).nextEvents(),
  filteredSubscribe: async (client, s) => (await client.subscribe(s, FILTER)).nextEvents(),
  follow: async (client) => (await client.follow({ prefix: 's' })).nextEvents(),
  reader: async (client) => (await client.reader('r', { prefix: 's' })).nextEvents(),
  query: (client) => client.query('SELECT data FROM s'),
  queryAt: async (client) => {
    const { position } = await client.query('SELECT 1');
    return client.queryAt('SELECT data FROM s', [], { position });
  },
  queryCursor: async (client) => (await client.queryCursor('SELECT data FROM s')).nextRows(),
  verifyLocally: (client, s) => client.verifyLocally(s),
};

test('every write and every read names the person', async () => {
  await using client = await testClient();
  const stream = await client.createStream('s', DataClass.PHI);
  const other = client.actingFor('another', { purpose: 'none' });
  for (const [name, call] of Object.entries({ ...WRITES, ...READS })) {
    await call(other.actingFor(name, { purpose: `to ${name}` }), stream);
  }
  const expected = (calls: Calls) => Object.keys(calls).map((name) => [name, `to ${name}`]);
  const audit = await client.query(
    `SELECT text ->> 'acting_for' AS user, text ->> 'purpose' AS why FROM _audit
     WHERE user IS NOT NULL GROUP BY user, why ORDER BY min(id)`,
  );
  assert.deepEqual(audit.tuples, expected(READS));
  const written = await client.read(stream, FILTER);
  assert.deepEqual(
    written.map((event) => [event.actingFor, event.purpose]),
    expected(WRITES),
  );
});

test('closing it ends nothing else, and closing its parent ends it', async () => {
  await using client = await testClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const [ann, bob] = [client.actingFor('ann'), client.actingFor('bob')];
  await using subscription = await ann.subscribe(stream);
  const waiting = subscription.nextEvents();
  await ann.disconnect();
  await assert.rejects(ann.streams(), { code: 'CLOSED' });
  assert.throws(() => ann.actingFor('eve'), { code: 'CLOSED' });
  await bob.append(stream, ['x']);
  assert.equal((await waiting).length, 1);
  await client.disconnect();
  await assert.rejects(bob.streams(), { code: 'CLOSED' });
  await assert.rejects(bob.pages(stream).next(), { code: 'CLOSED' });
});

test('it keeps its parent alive', async () => {
  const { gc, Bun } = globalThis as { gc?: () => void; Bun?: { gc: (now: boolean) => void } };
  const make = async (): Promise<[Client, WeakRef<Client>]> => {
    const client = await testClient();
    return [client.actingFor('ann').actingFor('bob'), new WeakRef(client)];
  };
  const [acting, parent] = await make();
  await new Promise(setImmediate);
  (gc ?? (() => Bun?.gc(true)))();
  assert.deepEqual(await acting.streams(), []);
  assert.ok(parent.deref());
  await parent.deref()?.disconnect();
});

test('a person is checked at once', async () => {
  await using client = await testClient();
  assert.throws(() => client.actingFor(undefined as never), TypeError);
  assert.throws(() => client.actingFor('ann', 'treatment' as never), TypeError);
  assert.throws(() => client.actingFor('ann', { purpose: 7 as never }), TypeError);
  assert.throws(() => client.actingFor('\ud800'), { code: 'INVALID_UTF8' });
  assert.throws(() => client.actingFor(''), { code: 'INVALID_ARGUMENT' });
});

/** No method ignores a mistake in its options. */

import assert from 'node:assert/strict';
import './addon.mjs';
import { Client, DataClass } from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test } from '../test/harness.mjs';

type Calls = Record<string, (options: never) => Promise<unknown>>;

/** Every method that takes options, by name. */
async function callsOf(client: Client): Promise<Calls> {
  const s = await client.createStream('s', DataClass.NonPHI);
  const appends = [{ streamId: s, events: ['x'] }];
  const [reader, cursor] = [await client.reader('r'), await client.queryCursor('SELECT 1')];
  return {
    actingFor: async (o) => client.actingFor('ann', o).streams(),
    append: (o) => client.append(s, ['x'], o),
    appendResult: (o) => client.appendResult(s, ['x'], o),
    commit: (o) => reader.commit(reader.place, o),
    createStream: (o) => client.createStream('t', DataClass.PHI, o),
    createTenant: (o) => client.createTenant(2, o),
    deleteReader: (o) => client.deleteReader('r', o),
    deleteTenant: (o) => client.deleteTenant(2, o),
    events: (o) => client.events(s, o).next(),
    follow: (o) => client.follow(o),
    nextEvents: (o) => reader.nextEvents(o),
    nextRows: (o) => cursor.nextRows(o),
    openProducer: (o) => client.openProducer(o),
    pages: (o) => client.pages(s, o).next(),
    query: (o) => client.query('SELECT 1', [], o),
    queryAt: (o) => client.queryAt('SELECT 1', [], { position: 1 }, o),
    queryCursor: (o) => client.queryCursor('SELECT 1', [], o),
    read: (o) => client.read(s, o),
    readPage: (o) => client.readPage(s, o),
    reader: (o) => client.reader('other', o),
    readers: (o) => client.readers(o),
    streamInfo: (o) => client.streamInfo(s, o),
    streams: (o) => client.streams(o),
    subscribe: (o) => client.subscribe(s, o),
    tenants: (o) => client.tenants(o),
    transact: (o) => client.transact(appends, o),
    verify: (o) => client.verify(s, o),
    verifyLocally: (o) => client.verifyLocally(s, o),
  };
}

test('every method rejects options that are not an object, and a misspelling', async () => {
  await using client = await testClient();
  const calls = await callsOf(client);
  const untested = Object.getOwnPropertyNames(Client.prototype).filter((name) => !(name in calls));
  assert.deepEqual(untested, ['beforeWrite', 'disconnect']);
  const { signal } = new AbortController();
  for (const [name, call] of Object.entries(calls)) {
    for (const options of [0, 1n, 'now', true, null, [], new Map(), signal, call]) {
      await assert.rejects(call(options as never), /options must be an object/, name);
    }
    await assert.rejects(call({ singal: signal } as never), /TypeError: .*singal/, name);
  }
  await assert.rejects(Client.connect('memory:' as never), /options must be an object/);
  await assert.rejects(client.disconnect(5 as never), /options must be an object/);
  await assert.rejects(client.disconnect({ timeout: 5 } as never), /did you mean timeoutMs/);
  assert.equal((await client.streamInfo('s')).nextOffset, 0);
  await client.disconnect('SIGTERM' as never);
});

test('a recognizable mistake is rejected with its remedy', async () => {
  await using client = await testClient();
  const calls = await callsOf(client);
  const { streamId } = await client.streamInfo('s');
  calls['event'] = (fields: object) => client.append(streamId, [{ data: '', ...fields }]);
  for (const [method, names, remedy] of [
    [
      'append',
      'expected_offset expectedRevision ExpectedVersion exepctedOfset',
      /expectedOffset\?/,
    ],
    ['append', 'idempotencyKey idempotant', /idempotent\?/],
    ['append', 'condition unchanged', /conditions\?/],
    ['append', 'subjectConditions ifVersion lastRevision', /protect a write/],
    ['appendResult', 'useIdempotency autoDedup offsetExpected', /protect a write/],
    ['append', 'appendKey', /key\?/],
    ['append', 'eventId metadata', /property of each event/],
    ['append', 'idempotent key conditions', /must be/],
    ['read', 'from fromRevision offset', /fromOffset\?/],
    ['read', 'limit maxCount max_events', /maxEvents\?/],
    ['read', 'backwards zeroCopy', /must be a boolean/],
    ['pages', 'direction reverse backward', /backwards\?/],
    ['subscribe', 'from fromBeginning', /fromOffset\?/],
    ['subscribe', 'backwards', /only read forwards/],
    ['subscribe', 'onState', /must be a function/],
    ['follow', 'fromPosition', /from\?/],
    ['query', 'asOf position', /use queryAt/],
    ['createStream', 'exact_name', /exactName\?/],
    ['event', 'id eventID', /eventId\?/],
    ['event', 'eventType', /type\?/],
    ['event', 'room', /JSON\.stringify/],
  ] as const) {
    for (const name of names.split(' ')) {
      await assert.rejects(async () => calls[method]?.({ [name]: 0 } as never), remedy, name);
    }
  }
  const conditions = [{ subject: 'a', sinceOffset: 0, stream: 2 }];
  await assert.rejects(client.append(streamId, ['x'], { conditions }), /has the property stream/);
  assert.equal((await client.streamInfo('s')).nextOffset, 0);
});

test('every method rejects an unknown option, even without a value', async () => {
  await using client = await testClient();
  for (const [name, call] of Object.entries(await callsOf(client))) {
    for (const patients of ['secret', undefined]) {
      await assert.rejects(call({ patients } as never), /^TypeError: (?!.*secret).*patients/, name);
    }
  }
});

/** Filters, followers, named readers and transactions in JavaScript: places, copies, bad input. */

import assert from 'node:assert/strict';
import './addon.mjs';
import {
  type Client,
  DataClass,
  type FollowedEvent,
  type Place,
  type StreamId,
  type Subscription,
  toCloudEvent,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test } from '../test/harness.mjs';

const INVALID = { code: 'INVALID_ARGUMENT' };

/** Runs a test on a stream whose events `0` to `4` have the types x, y, x, x and y. */
function withEvents(name: string, body: (client: Client, stream: StreamId) => Promise<void>): void {
  test(name, async () => {
    await using client = await testClient();
    const stream = await client.createStream('s', DataClass.NonPHI);
    const events = ['x', 'y', 'x', 'x', 'y'].map((type, index) => ({ data: `${index}`, type }));
    await client.append(stream, events);
    await body(client, stream);
  });
}

async function next(subscription: Subscription<FollowedEvent>): Promise<FollowedEvent> {
  const { value } = await subscription[Symbol.asyncIterator]().next();
  assert.ok(value);
  return value;
}

withEvents('the events of a filter have their own offsets in every form', async (client, s) => {
  const page = await client.readPage(s, { types: ['x'] });
  assert.deepEqual([page.offsets, page.resumeOffset], [new BigUint64Array([0n, 2n, 3n]), 5]);
  const [, event] = page.events;
  assert.ok(event);
  assert.match(toCloudEvent(event, '/s'), /"id":"2-\d+"/);
  const { timestamp: _timestamp, ...json } = event.toJSON();
  const origin = { stream: 's', position: event.position, written_by: 'local' };
  assert.deepEqual(json, { offset: 2, data: '2', type: 'x', ...origin });

  const borrowed: string[] = [];
  const pages = [];
  for await (const lent of client.pages(s, { types: ['y'], pageEvents: 1, borrow: true })) {
    borrowed.push(...lent.events.map(({ offset, stream }) => `${stream} ${offset}`));
    pages.push(lent);
  }
  assert.deepEqual(borrowed, ['s 1', 's 4']);
  assert.deepEqual(pages[0]?.toArray(), []);
});

withEvents('plain events have no origin, and followed ones can be appended', async (client, s) => {
  const page = await client.readPage(s);
  assert.equal(page.offsets, undefined);
  const names = ['offset', 'data', 'timestampNs', 'timestamp', 'type'];
  assert.deepEqual(Object.keys(page.events[0] ?? {}), names);
  await client.actingFor('ann', { purpose: 'care' }).append(s, [{ data: '5', type: 'z' }]);
  const fromOffset = await client.append(s, await client.read(s, { types: ['z'] }));
  const [copy] = await client.read(s, { fromOffset, types: ['z'] });
  assert.deepEqual([`${copy?.data}`, copy?.actingFor], ['5', undefined]);
});

withEvents('a place follows the events that the program has received', async (client) => {
  await using follower = await client.follow({ types: ['x'] });
  const start = follower.place;
  // The library has handed over the page by now, or does so before the promise is resolved.
  const waiting = next(follower);
  assert.deepEqual(follower.place, start);
  const first = await waiting;
  assert.deepEqual(follower.place, first.nextPlace);
  follower.close();
  const from = JSON.parse(JSON.stringify(follower.place)) as Place;
  await using resumed = await client.follow({ types: ['x'], from });
  const rest = resumed.nextEvents();
  assert.deepEqual(resumed.place, from);
  assert.deepEqual(
    (await rest).map((event) => event.offset),
    [2, 3],
  );
});

withEvents('a subscription to one stream has a place within its page', async (client, s) => {
  await using subscription = await client.subscribe(s, { fromOffset: 1 });
  assert.equal(subscription.place.offset, 1);
  await subscription[Symbol.asyncIterator]().next();
  assert.equal(subscription.place.offset, 2);
  await subscription.nextEvents();
  await client.disconnect();
  assert.equal(subscription.place.offset, 5);
});

withEvents('a reader commits events, their copies and places', async (client, s) => {
  await using reader = await client.reader('r');
  const lag = async (): Promise<unknown> => (await client.readers())[0]?.lagEvents;
  await reader.commit(await next(reader));
  assert.equal(await lag(), 4);
  await reader.commit(structuredClone(await next(reader)));
  assert.equal(await lag(), 3);
  await next(reader);
  await reader.commit(reader.place);
  const [info] = await client.readers();
  assert.deepEqual([info?.principal, info?.place, info?.lagEvents], ['local', reader.place, 2]);

  const [plain] = await client.read(s);
  for (const handled of [plain, null, 3]) {
    await assert.rejects(reader.commit(handled as never), TypeError);
  }
  const signal = AbortSignal.abort();
  await assert.rejects(reader.commit(reader.place, { signal }), { code: 'CANCELLED' });
  reader.close();
  await assert.rejects(reader.commit(reader.place), { code: 'CLOSED' });
});

withEvents('a signal ends the wait for a reader', async (client) => {
  await using _owner = await client.reader('r');
  const aborted = new AbortController();
  const waiting = client.reader('r', { signal: aborted.signal });
  aborted.abort();
  await assert.rejects(waiting, { code: 'CANCELLED' });
});

withEvents('a bad filter is refused, and never taken for none', async (client, s) => {
  const calls = [
    (filter: never) => client.read(s, filter),
    (filter: never) => client.events(s, filter).next(),
    (filter: never) => client.subscribe(s, filter),
    (filter: never) => client.follow(filter),
    (filter: never) => client.reader('r', filter),
  ];
  for (const call of calls) {
    for (const name of ['types', 'subjects']) {
      await assert.rejects(call({ [name]: [] } as never), { ...INVALID, message: /is empty/ });
      const missing = { ...INVALID, message: /is undefined/ };
      await assert.rejects(call({ [name]: undefined } as never), missing);
      await assert.rejects(call({ [name]: ['\ud800'] } as never), { code: 'INVALID_UTF8' });
      for (const value of ['x', null, [7], new Array(1)]) {
        await assert.rejects(call({ [name]: value } as never), TypeError);
      }
    }
  }
  for (const options of [{ dataClasses: [] }, { dataClasses: undefined }, { prefix: undefined }]) {
    await assert.rejects(client.follow(options as never), INVALID);
  }
  for (const value of [-1, 3, 31, 32]) {
    const dataClasses = [value as DataClass];
    await assert.rejects(client.follow({ dataClasses }), { code: 'INVALID_DATA_CLASS' });
  }
  for (const options of ['s', { prefix: null }, { from: 'start' }, { from: null }, { from: {} }]) {
    await assert.rejects(client.follow(options as never), TypeError);
    await assert.rejects(client.reader('r', options as never), TypeError);
  }
  assert.deepEqual(await client.readers(), []);
});

withEvents('a misplaced condition, filter, person or attribute is refused', async (client, s) => {
  const part = { streamId: s, events: ['x'] };
  for (const call of [
    () => client.transact([part], [{ streamId: s, expectedOffset: 99 }] as never),
    () => client.transact([part], { expectedOffset: 99 } as never),
    () => client.transact([{ ...part, expected_offset: 99 } as never]),
    () => client.transact([part], { unchanged: [{ ...part, expectedOffset: 5 }] }),
    () => client.read(s, { subject: 'p/7' } as never),
    () => client.read(s, { comment: 'unknown' } as never),
    () => client.events(s, { type: 'a' } as never).next(),
    () => client.follow({ start: 'now' } as never),
    () => client.reader('r', { type: 'a' } as never),
    () => client.append(s, ['x'], { actingFor: 'lee' } as never),
    () => client.append(s, ['x'], { type: 't' } as never),
    () => client.query('SELECT 1', [], { actingFor: 'lee' } as never),
  ]) {
    await assert.rejects(call(), TypeError);
  }
  assert.throws(() => client.actingFor('lee', { reason: 'care' } as never), /takes only purpose/);
});

withEvents('a transaction takes any list of events, and refuses bad parts', async (client, s) => {
  const other = await client.createStream('other', DataClass.NonPHI);
  const result = await client.transact([
    { streamId: s, events: new Set(['a', 'b']), expectedOffset: 5n },
    { streamId: other, events: [{ data: Buffer.from('c'), subject: 'p/1' }] },
  ]);
  assert.deepEqual(result.firstOffsets, [5, 0]);
  assert.match(JSON.stringify(result), new RegExp(`"timestampNs":"${result.timestampNs}"`));
  const [stored] = await client.read(other);
  assert.deepEqual([stored?.subject, stored?.timestampNs], ['p/1', result.timestampNs]);

  const good = { streamId: s, events: ['x'] };
  const bad = [good, [null], [{ events: ['x'] }], [{ ...good, events: 'x' }], [{ streamId: s }]];
  for (const appends of [...bad, [{ ...good, events: new Array(1) }]]) {
    await assert.rejects(client.transact(appends as never), TypeError);
  }
  const unchanged = [{ streamId: other }] as never;
  await assert.rejects(client.transact([good], { unchanged }), /unchanged\[0]\.expectedOffset/);
  await assert.rejects(client.transact([{ ...good, expectedOffset: 2n ** 64n - 1n }]), INVALID);
  await assert.rejects(client.transact([good], { key: 1 as never }), TypeError);
  await assert.rejects(client.transact([good], { key: { producerId: 0, sequence: 0n } }), INVALID);
  assert.equal((await client.streamInfo(s)).nextOffset, 7);
});

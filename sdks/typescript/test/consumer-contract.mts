/** How consumers stop, wait and retry. The Node and WebAssembly packages both run these tests. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type * as Sdk from '@kimberlite/client';

interface Setup {
  sdk: typeof Sdk;
  withClient: (name: string, body: (client: Sdk.Client) => Promise<void>) => void;
  until: (condition: () => boolean | Promise<boolean>) => Promise<void>;
}

type Body = (client: Sdk.Client, stream: Sdk.StreamId, setup: Setup) => Promise<void>;

const tests = new Map<string, Body>();
const test = (name: string, body: Body): unknown => tests.set(name, body);

export function consumerTests(setup: Setup): void {
  for (const [name, body] of tests) {
    setup.withClient(name, async (client) => {
      await body(client, await client.createStream('s', setup.sdk.DataClass.NonPHI), setup);
    });
  }
}

const [CLOSED, CANCELLED] = [{ code: 'CLOSED' }, { code: 'CANCELLED' }];
const DONE = { done: true, value: undefined };
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
const offsets = (events: readonly Sdk.StreamEvent[]): number[] =>
  events.map((event) => event.offset);
const counting = (rows: number): string =>
  `WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT ${rows})`;

/** Waits until a pending call has found nothing to deliver. */
function caughtUp(subscription: Sdk.Subscription, { sdk, until }: Setup): Promise<void> {
  return until(() => subscription.state === sdk.SubscriptionState.CaughtUp);
}

function released(client: Sdk.Client, { until }: Setup): Promise<void> {
  return until(async () => (await client.readers()).every((reader) => !reader.isActive));
}

test('nothing is delivered after cancellation, close or disconnect', async (client, s, { sdk }) => {
  await client.append(s, ['a', 'b', 'c']);
  for (const how of ['abort', 'close', 'disconnect']) {
    const stop = new AbortController();
    const options = { signal: stop.signal };
    const reader = await client.actingFor('ann').reader(how, options);
    const closable = [
      reader,
      await client.subscribe(s, options),
      await client.queryCursor('SELECT id FROM s', [], options),
    ];
    const readers = [client.events(s, options), client.pages(s, { ...options, pageEvents: 1 })];
    const sources: AsyncIterable<unknown>[] =
      how === 'close' ? closable : [...closable, ...readers];
    const loops = sources.map((source) => source[Symbol.asyncIterator]());
    await Promise.all(loops.map((loop) => loop.next()));
    if (how === 'abort') {
      stop.abort();
    } else if (how === 'close') {
      await Promise.all(closable.map((source) => source[Symbol.asyncDispose]()));
    } else {
      await client.disconnect();
    }
    for (const loop of [...loops, ...loops]) {
      await assert.rejects(loop.next(), how === 'abort' ? CANCELLED : CLOSED);
    }
    assert.equal(reader.state === sdk.SubscriptionState.Closed, how !== 'abort');
    assert.deepEqual([reader.place.offset, reader.atTransactionEnd], [1, false]);
  }
});

test('nothing is delivered after a commit has found the lease lost', async (client, s) => {
  await client.append(s, ['a', 'b']);
  await using reader = await client.reader('r');
  const loop = reader[Symbol.asyncIterator]();
  await loop.next();
  await client.deleteReader('r');
  for (const call of [() => reader.commit(reader.place), () => loop.next(), () => loop.next()]) {
    await assert.rejects(call(), { code: 'READER_TAKEN' });
  }
});

test('return() ends waiting calls, and loses no event', async (client, s, setup) => {
  await using subscription = await client.subscribe(s);
  const loop = subscription[Symbol.asyncIterator]();
  const waiting = Promise.all([loop.next(), loop.next()]);
  await caughtUp(subscription, setup);
  await loop.return?.();
  assert.deepEqual(await waiting, [DONE, DONE]);
  await client.append(s, ['a', 'b']);
  assert.deepEqual(await loop.next(), DONE);
  assert.deepEqual(offsets(await subscription.nextEvents()), [0, 1]);
});

test('a Node stream that is destroyed while it waits loses no event', async (client, s, setup) => {
  for (const error of [undefined, new Error('the destination is gone')]) {
    await using follower = await client.follow({ from: 'now' });
    const readable = Readable.from(follower).resume();
    await caughtUp(follower, setup);
    await once(readable.destroy(error), error ? 'error' : 'close');
    const first = await client.append(s, ['a', 'b']);
    assert.deepEqual(offsets(await follower.nextEvents()), [first, first + 1]);
  }
});

test('waiters share one page, and cancelling one strands no other', async (client, s, setup) => {
  await using subscription = await client.subscribe(s);
  const stop = new AbortController();
  const cancelled = subscription.nextEvents({ signal: stop.signal });
  const waiting = range(3).map(() => subscription[Symbol.asyncIterator]().next());
  await caughtUp(subscription, setup);
  stop.abort();
  await assert.rejects(cancelled, CANCELLED);
  await client.append(s, ['a', 'b', 'c']);
  assert.deepEqual((await Promise.all(waiting)).map(({ value }) => value?.offset).sort(), range(3));
});

test('overlapping calls of one iterator return events in order', async (client, s) => {
  await client.append(s, range(5).map(String));
  await using subscription = await client.subscribe(s);
  for (const loop of [subscription[Symbol.asyncIterator](), client.events(s, { pageEvents: 2 })]) {
    const steps = await Promise.all(range(5).map(() => loop.next()));
    assert.deepEqual(
      steps.map(({ value }) => value?.offset),
      range(5),
    );
  }
});

test('a loop continues after its onState callback has thrown', async (client, s) => {
  const onState = (): never => {
    throw new RangeError('callback');
  };
  await using subscription = await client.subscribe(s, { onState });
  const loop = subscription[Symbol.asyncIterator]();
  await assert.rejects(loop.next(), RangeError);
  await client.append(s, ['a']);
  assert.equal((await loop.next()).value?.offset, 0);
});

test('a rejection of onState rejects the consuming call', async (client, s) => {
  const onState = (): Promise<void> => Promise.reject(new RangeError('callback'));
  await using subscription = await client.subscribe(s, { onState });
  await assert.rejects(subscription.nextEvents(), RangeError);
});

test('events know the end of their transaction behind a buffer', async (client, s) => {
  await client.append(s, ['a', 'b']);
  await client.append(s, ['c', 'd']);
  await using plain = await client.subscribe(s);
  await using reader = await client.reader('r');
  for (const source of [plain, reader]) {
    const events = (await Readable.from(source).take(4).toArray()) as Sdk.StreamEvent[];
    const ends = events.map((event) => event.endsTransaction);
    assert.deepEqual(ends, [false, true, false, true]);
    if (source === plain) {
      const read = await client.read(s);
      assert.deepEqual(
        events.map((event) => structuredClone(event).endsTransaction),
        ends,
      );
      assert.equal(JSON.stringify(events), JSON.stringify(read));
      assert.equal(read[1]?.endsTransaction, undefined);
    }
  }
});

test('a failed iterator fails again instead of ending', async (client, s) => {
  const sql = `${counting(30_000)} SELECT json(iif(i < 29999, i, '{')) FROM n`;
  const beyond = { fromOffset: 9 };
  const sources: AsyncIterable<unknown>[] = [
    client.pages(s, beyond),
    client.events(s, beyond),
    await client.queryCursor(sql),
  ];
  for (const source of [...sources, ...sources]) {
    const loop = source[Symbol.asyncIterator]();
    await assert.rejects(
      async () => {
        while ((await loop.next()).done !== true);
      },
      { code: /OFFSET_OUT_OF_RANGE|QUERY_EXECUTION/ },
    );
  }
});

test('cancelled and overlapping calls of a cursor lose no row', async (client) => {
  await using cursor = await client.queryCursor<{ i: number }>(
    `${counting(30_000)} SELECT i, zeroblob(100) FROM n`,
  );
  const seen: number[] = [];
  for (let isAtEnd = false; !isAtEnd;) {
    const stop = new AbortController();
    const cancelled = range(2).map(() => cursor.nextRows(stop).catch(ignoreCancelled));
    const other = cursor.nextRows();
    stop.abort();
    for (const rows of await Promise.all([...cancelled, other])) {
      rows?.forEach(({ i }) => seen.push(i));
      isAtEnd = rows === undefined;
    }
  }
  assert.deepEqual(seen, range(30_000));
});

test('a commit finishes although the reader is closed at once', async (client, s) => {
  await client.append(s, ['a', 'b']);
  const reader = await client.reader('r');
  await reader.nextEvents();
  const committed = reader.commit(reader.place);
  reader.close();
  await committed;
  assert.equal((await client.readers())[0]?.lagEvents, 0);
});

test('a cancelled open leaves no lease', async (client, _, setup) => {
  for (const turns of range(8)) {
    const stop = new AbortController();
    const opening = client.reader(`r${turns}`, { signal: stop.signal });
    await pause(turns);
    stop.abort();
    await opening.then((reader) => reader[Symbol.asyncDispose](), ignoreCancelled);
  }
  await released(client, setup);
});

test('a cancelled append is retried exactly once', async (client, s) => {
  await client.append(s, ['opens the producer']);
  for (const idempotent of [false, true]) {
    const stop = new AbortController();
    const events = [{ data: 'once', eventId: `${idempotent}` }];
    const first = client.append(s, events, { idempotent, signal: stop.signal });
    stop.abort();
    await first.catch(async (error: unknown) => {
      const { appendKey } = JSON.parse(JSON.stringify(error)) as Sdk.KimberliteError;
      await client.append(s, events, idempotent ? { idempotent } : { key: appendKey });
    });
  }
  assert.equal((await client.streamInfo(s)).nextOffset, 3);
});

test('ids, positions, places and keys survive JSON', async (client, s) => {
  const key = { producerId: await client.openProducer(), sequence: 1 };
  await using follower = await client.follow({ from: 'now' });
  const values = {
    s,
    key,
    from: follower.place,
    result: await client.appendResult(s, ['a'], { key }),
  };
  const stored = JSON.parse(JSON.stringify(values)) as typeof values;
  assert.equal(await client.append(stored.s, ['a'], { key: stored.key }), 0);
  await using resumed = await client.follow({ from: stored.from });
  assert.deepEqual(offsets(await resumed.nextEvents()), [0]);
  await client.append(s, ['b']);
  const { position, timestampNs } = stored.result;
  for (const moment of [{ position }, { timestampNs }]) {
    assert.equal((await client.queryAt('SELECT id FROM s', [], moment)).length, 1);
  }
});

function ignoreCancelled(error: unknown): never[] {
  if ((error as Sdk.KimberliteError).code !== 'CANCELLED') {
    throw error;
  }
  return [];
}

async function pause(turns: number): Promise<void> {
  for (let turn = 0; turn < turns; turn += 1) {
    await nextTurn();
  }
}

type Random = (below: number) => number;

/** Takes events in a random way, which may be interrupted at a random moment. */
async function consume(reader: Sdk.NamedReader, random: Random, seen: number[]): Promise<void> {
  const stop = new AbortController();
  const loop = reader[Symbol.asyncIterator]();
  void pause(random(8)).then(() => {
    stop.abort();
    return loop.return?.();
  });
  if (random(4) === 0) {
    const options = random(2) === 0 ? stop : { timeoutMs: random(3) };
    seen.push(...offsets(await reader.nextEvents(options).catch(ignoreCancelled)));
    return;
  }
  for await (const event of { [Symbol.asyncIterator]: () => loop }) {
    seen.push(event.offset);
    if (random(3) === 0) break;
    await pause(random(2));
  }
}

/** Consumes concurrently, then commits and closes while calls are pending. */
async function own(reader: Sdk.NamedReader, random: Random): Promise<number[]> {
  const consumers = range(3).map(async () => {
    const seen: number[] = [];
    await assert.rejects(async () => {
      for (;;) await consume(reader, random, seen);
    }, CLOSED);
    assert.deepEqual(seen, sorted(seen));
    return seen;
  });
  await pause(random(30));
  await reader.commit(reader.place);
  const committed = reader.commit(reader.place);
  reader.close();
  await committed;
  return sorted((await Promise.all(consumers)).flat());
}

const sorted = (values: number[]): number[] => [...values].sort((a, b) => a - b);

for (const seed of range(process.env['KIMBERLITE_LONG'] === '1' ? 20 : 2)) {
  // An event that was delivered after a close would be delivered again by the next owner.
  test(`random interruptions deliver each event once, seed ${seed}`, async (client, s, setup) => {
    let state = seed + 1;
    const random: Random = (below) => (state = (state * 48_271) % 2_147_483_647) % below;
    const seen: number[] = [];
    let total = 0;
    const write = async (): Promise<void> => {
      for (let left = 3; left > 0 && total < 600; left -= 1) {
        const events = range(1 + random(20)).map(String);
        total += events.length;
        await client.append(s, events);
      }
    };
    while (total < 600 || seen.length < total) {
      const [events] = await Promise.all([own(await client.reader('r'), random), write()]);
      seen.push(...events);
      assert.deepEqual(seen, range(seen.length));
    }
    await released(client, setup);
  });
}

test('reads and appends take a name in place of an id', async (client, s, { sdk }) => {
  const event = { data: 'a', subject: 'é' };
  const appends = ['s', s, 's'].map((stream) => client.append(stream, [event]));
  assert.deepEqual(await Promise.all(appends), range(3));
  const conditions = [{ subject: 'é', sinceOffset: 2 }];
  await assert.rejects(client.append('s', [event], { conditions }), { streamId: s });
  assert.equal((await client.appendResult('s', ['b'], { expectedOffset: 3 })).firstOffset, 3);
  assert.deepEqual(await client.read('s'), await client.read(s));
  assert.deepEqual(offsets((await client.readPage('s', { subjects: ['é'] })).events), range(3));
  assert.equal((await client.pages('s', { pageEvents: 3 }).next()).value?.length, 3);
  assert.equal((await client.events('s', { backwards: true }).next()).value?.offset, 3);
  assert.equal((await client.streamInfo(BigInt(s) as never)).name, 's');

  for (const [stream, error] of [
    [String(s), TypeError],
    ['missing', sdk.StreamNotFoundError],
    ['', sdk.KimberliteError],
    ['\uD800', sdk.InvalidUtf8Error],
    [{} as never, /stream must be a name or a streamId/],
  ] as const) {
    await assert.rejects(client.append(stream, ['x']), error);
    await assert.rejects(client.read(stream), error);
    await assert.rejects(client.events(stream).next(), error);
  }
});

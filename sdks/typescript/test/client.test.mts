/** Tests of the client's API that the shared scenarios do not cover. */

import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { type AddressInfo, createServer } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';
import './addon.mjs';
import * as esm from '@kimberlite/client';
import {
  CancelledError,
  Client,
  ClosedError,
  DataClass,
  InvalidArgumentError,
  InvalidUtf8Error,
  KimberliteError,
  LogLevel,
  OffsetMismatchError,
  type Page,
  type StreamEvent,
  type StreamId,
  StreamNotFoundError,
  TimeoutError,
  setLogger,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test, until } from '../test/harness.mjs';

/** Runs a test with its own client and a stream with three events. */
function withStream(name: string, body: (client: Client, stream: StreamId) => Promise<void>): void {
  test(name, async () => {
    const client = await testClient();
    try {
      const stream = await client.createStream('events', DataClass.NonPHI);
      await client.append(stream, ['{"n": 1}', Buffer.from('{"n": 2}'), new Uint8Array([0, 255])]);
      await body(client, stream);
    } finally {
      await client.disconnect();
    }
  });
}

withStream('events are read as buffers that print as text', async (client, stream) => {
  const events = await client.read(stream, { fromOffset: 1 });
  assert.deepEqual(
    events.map((event) => event.offset),
    [1, 2],
  );
  assert.equal(String(events[0]?.data), '{"n": 2}');
  assert.ok(Math.abs(Date.now() - Number(events[0]?.timestamp)) < 60_000);
});

withStream('a page also has its events as columns', async (client, stream) => {
  const page = await client.readPage(stream, { maxEvents: 2 });
  assert.equal(page.length, 2);
  assert.equal(page.data.toString(), '{"n": 1}{"n": 2}');
  assert.deepEqual([...page.lengths], [8, 8]);
  assert.equal(page.timestampsNs.length, 2);
  assert.deepEqual([page.firstOffset, page.resumeOffset, page.streamEndOffset], [0, 2, 3]);
  assert.deepEqual([...page], page.toArray());
});

withStream('a borrowed page is empty after the body of its loop', async (client, stream) => {
  // Larger and smaller than the events before them, so that memory is both reused and reallocated.
  await client.append(stream, ['d'.repeat(5_000), 'e', 'f'.repeat(9_000), 'g', 'h']);
  const options = { pageEvents: 2, borrow: true };
  const seen: string[] = [];
  const kept: Page[] = [];
  for await (const page of client.pages(stream, { ...options, fromOffset: 2 })) {
    assert.ok(kept.every((earlier) => earlier.length === 0 && earlier.data.length === 0));
    seen.push(...page.toArray().map(({ offset, data }) => `${offset}${String(data).slice(0, 1)}`));
    assert.equal(
      page.data.length,
      page.lengths.reduce((sum, length) => sum + length, 0),
    );
    kept.push(page);
  }
  assert.deepEqual(seen.slice(1), ['3d', '4e', '5f', '6g', '7h']);
  // The loop's body may transfer the memory and leave the loop.
  for await (const page of client.pages(stream, options)) {
    structuredClone(page.data.buffer, { transfer: [page.data.buffer as ArrayBuffer] });
    if (page.firstOffset === 4) {
      break;
    }
  }
  // Events remain valid whatever the options are.
  const events: StreamEvent[] = [];
  for await (const event of client.events(stream, options)) {
    events.push(event);
  }
  assert.equal(String(events[4]?.data), 'e');
});

withStream('an empty page and an empty event are valid', async (client, stream) => {
  assert.deepEqual(await client.read(stream, { fromOffset: 3 }), []);
  const offset = await client.append(stream, ['', Buffer.alloc(0)]);
  const events = await client.read(stream, { fromOffset: offset });
  assert.deepEqual(
    events.map((event) => event.data.length),
    [0, 0],
  );
});

withStream('batches of every size arrive intact', async (client, stream) => {
  for (const [count, size] of [
    [1, 100_000],
    [1_500, 10],
    [3, 40_000],
    [3, 400_000],
    [2, 3],
  ] as const) {
    const events = Array.from({ length: count }, (_, i) => Buffer.alloc(size, String(i)));
    const offset = await client.append(stream, events);
    const read = await client.read(stream, { fromOffset: offset, maxEvents: count });
    assert.ok(read.every((event, i) => event.data.equals(events[i] as Buffer)));
    assert.equal(read.length, count);
  }
});

withStream('simultaneous appends are packed separately', async (client, stream) => {
  const texts = Array.from({ length: 500 }, (_, i) => `event ${i}`);
  const offsets = await Promise.all(texts.map((text) => client.append(stream, [text, text])));
  const events = await client.read(stream, { fromOffset: 3 });
  for (const [index, offset] of offsets.entries()) {
    assert.equal(events[offset - 3]?.data.toString(), texts[index]);
  }
});

withStream('iteration reads all pages and can be stopped early', async (client, stream) => {
  await client.append(
    stream,
    Array.from({ length: 50 }, (_, i) => String(i)),
  );
  const offsets: number[] = [];
  for await (const { offset } of client.events(stream, { fromOffset: 3, pageEvents: 7 })) {
    offsets.push(offset);
  }
  assert.deepEqual(
    offsets,
    Array.from({ length: 50 }, (_, i) => i + 3),
  );
  for await (const event of client.events(stream)) {
    assert.equal(event.offset, 0);
    break;
  }
  const items = client.events(stream, { pageEvents: 2 });
  const together = await Promise.all([items.next(), items.next(), items.next()]);
  assert.deepEqual(together.map((item) => item.value?.offset).sort(), [0, 1, 2]);
});

withStream('a subscription continues where the last loop stopped', async (client, stream) => {
  const subscription = await client.subscribe(stream, { fromOffset: 1 });
  for await (const event of subscription) {
    assert.equal(event.offset, 1);
    break;
  }
  assert.deepEqual(
    (await subscription.nextEvents()).map((event) => event.offset),
    [2],
  );
  assert.deepEqual(await subscription.nextEvents({ timeoutMs: 1 }), []);
  const waiting = subscription.nextEvents();
  await client.append(stream, ['live']);
  assert.equal(String((await waiting)[0]?.data), 'live');
  const unanswered = subscription.nextEvents();
  subscription.close();
  await assert.rejects(unanswered, ClosedError);
});

withStream('a cancelled wait loses no event', async (client, stream) => {
  const subscription = await client.subscribe(stream, { fromOffset: 3 });
  const controller = new AbortController();
  const waiting = subscription.nextEvents({ signal: controller.signal });
  controller.abort();
  await assert.rejects(waiting, { name: 'AbortError', code: 'CANCELLED' });
  await client.append(stream, ['after']);
  assert.equal((await subscription.nextEvents())[0]?.offset, 3);
  subscription.close();
});

withStream('rows have names, indexes and exact integers', async (client) => {
  const sql = `SELECT id, data ->> '$.n' AS n, 2.5, NULL, 9007199254740993, 'ä', x'00ff', 1 AS last
    FROM events WHERE id = ?1`;
  const rows = await client.query<{ id: number; n: number }>(sql, [0]);
  assert.equal(rows[0]?.id, 0);
  assert.equal(rows[0].n, 1);
  const blob = Buffer.from([0, 255]);
  assert.deepEqual(rows.tuples, [[0, 1, 2.5, null, 9007199254740993n, 'ä', blob, 1]]);
  assert.deepEqual(rows.columns[0], { name: 'id', declaredType: 'INTEGER' });
  assert.ok(rows.position > 0);
  const [row] = await client.query('SELECT 1 AS one', [], { readBigInts: true });
  assert.deepEqual(row, { one: 1n });
});

withStream('a column cannot set the prototype of a row', async (client) => {
  const [row] = await client.query(`SELECT 1 AS "__proto__", 2 AS "constructor"`);
  assert.equal(Object.getPrototypeOf(row), Object.prototype);
  assert.deepEqual(Object.entries(row ?? {}), [
    ['__proto__', 1],
    ['constructor', 2],
  ]);
});

withStream('parameters keep their types', async (client) => {
  const params = [1, 1.5, -0, 2n ** 62n, true, null, 'ä\0b', new Uint8Array([7]), 2 ** 53];
  const types = params.map((_, i) => `typeof(?${i + 1})`).join();
  const wanted = ['integer', 'real', 'real', 'integer', 'integer', 'null', 'text', 'blob', 'real'];
  assert.deepEqual((await client.query(`SELECT ${types}`, params)).tuples, [wanted]);
  const [same] = (await client.query('SELECT ?, ?, ?', [2n ** 62n, 'ä\0b', -5])).tuples;
  assert.deepEqual(same, [2n ** 62n, 'ä\0b', -5]);
});

withStream('a query sees the past', async (client, stream) => {
  const before = await client.appendResult(stream, ['4']);
  await client.append(stream, ['5']);
  const count = 'SELECT COUNT(*) AS n FROM events';
  const at = async (moment: esm.Moment): Promise<unknown> =>
    (await client.queryAt<{ n: number }>(count, [], moment))[0]?.n;
  assert.equal(await at({ position: before.position }), 4);
  assert.equal(await at({ timestampNs: before.timestampNs }), 4);
  // The stream did not exist then.
  await assert.rejects(at({ timestamp: new Date(0) }), /did not exist yet/);
  await assert.rejects(at({} as esm.Moment), InvalidArgumentError);
  await assert.rejects(at({ timestamp: new Date('no') }), /invalid Date/);
});

withStream('a cursor returns batches and rows', async (client) => {
  const sql =
    'WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 5000) SELECT i FROM n';
  const cursor = await client.queryCursor<{ i: number }>(sql);
  assert.deepEqual(
    cursor.columns.map((column) => column.name),
    ['i'],
  );
  let next = 0;
  for (let rows = await cursor.nextRows(); rows !== undefined; rows = await cursor.nextRows()) {
    assert.equal(rows[0]?.i, next);
    next += rows.length;
  }
  assert.equal(next, 5000);
  cursor.close();
});

withStream('leaving a loop over a cursor closes it', async (client) => {
  const cursor = await client.queryCursor<{ id: number }>('SELECT id FROM events');
  for await (const row of cursor) {
    assert.equal(row.id, 0);
    break;
  }
  await assert.rejects(cursor.nextRows(), ClosedError);
});

withStream('an expected offset never becomes any offset', async (client, stream) => {
  for (const expectedOffset of [2n ** 64n - 1n, -1]) {
    await assert.rejects(client.append(stream, ['a'], { expectedOffset }), InvalidArgumentError);
  }
  assert.equal((await client.streamInfo(stream)).nextOffset, 3);
});

withStream('events are appended completely or refused', async (client, stream) => {
  await assert.rejects(client.append(stream, ['a', 'half a pair: \ud83d']), (error: Error) => {
    return error instanceof InvalidUtf8Error && error.message.includes('events[1]');
  });
  const foreign = runInNewContext('new Uint8Array([65, 66])') as Uint8Array;
  await client.append(stream, [foreign, foreign]);
  const endless = (function* () {
    for (;;) yield 'a';
  })();
  await assert.rejects(client.append(stream, endless), /65536/);
  const [event] = await client.read(stream, { fromOffset: 3 });
  assert.equal(String(event?.data), 'AB');
});

withStream(
  'calls share a signal, which is looked at before they are sent',
  async (client, stream) => {
    const { signal } = new AbortController();
    const warned: Error[] = [];
    const listen = (warning: Error): unknown => warned.push(warning);
    process.on('warning', listen);
    const subscription = await client.subscribe(stream, { fromOffset: 3 });
    const controller = new AbortController();
    const waiting = Array.from({ length: 20 }, () =>
      subscription.nextEvents({ signal: controller.signal }).catch((error: unknown) => error),
    );
    await Promise.all(Array.from({ length: 20 }, () => client.read(stream, { signal })));
    controller.abort();
    for (const outcome of await Promise.all(waiting)) {
      assert.ok(outcome instanceof Error);
    }
    subscription.close();
    for (const none of [{}, null] as AbortSignal[]) {
      await assert.rejects(client.append(stream, ['a'], { signal: none }), /signal must be/);
    }
    assert.equal((await client.streamInfo(stream)).nextOffset, 3);
    process.off('warning', listen);
    assert.deepEqual(warned, []);
  },
);

test('a client cannot be created with its constructor', () => {
  const constructor = Client as unknown as new (options: object) => Client;
  assert.throws(() => new constructor({ addresses: ['memory:'] }), /Client\.connect/);
});

withStream('errors have a code, a detail and a stack trace', async (client, stream) => {
  async function caller(): Promise<void> {
    await client.streamInfo('nowhere');
  }
  await assert.rejects(caller(), (error: unknown) => {
    assert.ok(error instanceof StreamNotFoundError && error instanceof KimberliteError);
    assert.deepEqual(
      [error.name, error.code, error.number],
      ['StreamNotFoundError', 'STREAM_NOT_FOUND', 4],
    );
    assert.match(error.message, /nowhere/);
    // Bun's stack traces do not include awaiting functions.
    assert.ok('bun' in process.versions || error.stack?.includes('caller'), error.stack);
    return true;
  });
  await assert.rejects(client.append(stream, ['x'], { expectedOffset: 1 }), (error: unknown) => {
    assert.ok(error instanceof OffsetMismatchError);
    assert.equal(error.value, 3);
    return true;
  });
});

withStream('deadlines and signals end a call in the library', async (client) => {
  const slow =
    'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT MAX(i) FROM n';
  await assert.rejects(client.query(slow, [], { timeoutMs: 20 }), TimeoutError);
  const reason = new Error('changed my mind');
  const controller = new AbortController();
  const query = client.query(slow, [], { signal: controller.signal });
  controller.abort(reason);
  await assert.rejects(query, { code: 'CANCELLED', cause: reason });
  await assert.rejects(client.streams({ signal: controller.signal }), { cause: reason });
});

withStream('an append is settled with its key, and never repeated', async (client, stream) => {
  const key = { producerId: await client.openProducer(), sequence: 1 };
  const first = await client.appendResult(stream, ['once'], { key });
  assert.deepEqual(await client.appendResult(stream, ['once'], { key }), first);
  const invalid = 1 as unknown as esm.AppendKey;
  await assert.rejects(client.appendResult(stream, ['x'], { key: invalid }), /key must be/);
  assert.equal((await client.streamInfo(stream)).nextOffset, 4);
});

withStream('errors name invalid input', async (client, stream) => {
  const wrong = <T,>(value: unknown): T => value as T;
  const bad: [() => Promise<unknown>, object][] = [
    [
      () => client.createStream(wrong(7), DataClass.PHI),
      { name: 'TypeError', message: /name must be a string/ },
    ],
    [() => client.createStream('x', wrong('PHI')), { name: 'TypeError', message: /dataClass/ }],
    [() => client.createStream('x', wrong(300)), { code: 'INVALID_DATA_CLASS' }],
    [() => client.createStream('\ud800', DataClass.PHI), { code: 'INVALID_UTF8', message: /name/ }],
    [() => client.createStream('', DataClass.PHI), { code: 'INVALID_ARGUMENT', message: /name/ }],
    [() => client.append(wrong('1'), ['x']), { name: 'TypeError', message: /streamId/ }],
    [() => client.append(stream, wrong('x')), { name: 'TypeError', message: /into an array/ }],
    [() => client.append(stream, wrong([1])), { name: 'TypeError', message: /events\[0\]/ }],
    [() => client.append(stream, []), { code: 'INVALID_ARGUMENT' }],
    [
      () => client.append(stream, ['x'], { expectedOffset: -1 }),
      { message: /expectedOffset is -1/ },
    ],
    [() => client.read(stream, { fromOffset: 0.5 }), { message: /fromOffset is 0.5/ }],
    [() => client.read(stream, { fromOffset: 2 ** 60 }), { message: /use a bigint/ }],
    [() => client.read(stream, { fromOffset: 2n ** 64n }), { message: /fromOffset/ }],
    [
      () => client.read(stream, { maxEvents: 0 }),
      { code: 'INVALID_ARGUMENT', message: /max_events/ },
    ],
    [
      () => client.read(stream, { timeoutMs: 0 }),
      { code: 'INVALID_ARGUMENT', message: /timeoutMs/ },
    ],
    [() => client.query(wrong(null)), { name: 'TypeError', message: /sql/ }],
    [() => client.query('SELECT ?', wrong('x')), { name: 'TypeError', message: /params/ }],
    [() => client.query('SELECT ?', wrong([undefined])), { message: /params\[0\]/ }],
    [() => client.query('SELECT ?', [2n ** 63n]), { message: /params\[0\]/ }],
    [() => client.query('SELEC 1'), { code: 'QUERY_SYNTAX' }],
    [() => client.subscribe(stream, { fromOffset: 99 }), { code: 'OFFSET_OUT_OF_RANGE' }],
    [() => client.events(stream, { pageEvents: 0 }).next(), { code: 'INVALID_ARGUMENT' }],
  ];
  for (const [call, expected] of bad) {
    await assert.rejects(call, expected, call.toString());
  }
});

test('errors name invalid connection options', async () => {
  const connect = (options: object): Promise<Client> =>
    Client.connect({ addresses: ['memory:'], tenantId: 1, ...options });
  await assert.rejects(connect({ addresses: 'memory:' }), /addresses must be an array/);
  await assert.rejects(connect({ addresses: [] }), InvalidArgumentError);
  await assert.rejects(connect({ tenantId: undefined }), /tenantId/);
  await assert.rejects(connect({ timeoutMS: 5 }), /timeoutMS/);
  await assert.rejects(connect({ poolConnections: 0 }), /pool_connections/);
  await assert.rejects(connect({ authToken: '\udfff' }), InvalidUtf8Error);
});

withStream(
  'calls on a closed client fail, and closing twice is harmless',
  async (client, stream) => {
    await Promise.all([client.disconnect(), client.disconnect()]);
    await assert.rejects(client.append(stream, ['x']), ClosedError);
    await assert.rejects(client.events(stream).next(), ClosedError);
  },
);

test('the objects of import and require are the same', () => {
  const cjs = createRequire(import.meta.url)('@kimberlite/client') as typeof esm;
  assert.equal(cjs.Client, Client);
  const names = (module: object): string[] =>
    Object.keys(module).filter((key) => !['default', '__esModule', 'module.exports'].includes(key));
  assert.deepEqual(names(cjs).sort(), names(esm).sort());
  for (const [name, value] of Object.entries(esm)) {
    assert.ok(typeof value !== 'function' || value.name === name, `bundling renamed ${name}`);
  }
});

/** Waits until the event loop has taken the messages that other threads have queued for it. */
async function queuedMessages(): Promise<void> {
  // The first may resolve in this iteration of the loop, before it has polled for messages.
  await nextTurn();
  await nextTurn();
}

test('log messages reach a logger, and stop when logging is turned off', async () => {
  const lines: string[] = [];
  const keep = (line: string): number => lines.push(line);
  setLogger({ error: keep, warn: keep, info: keep, debug: keep }, LogLevel.Trace);
  const hangingUp = createServer((socket) => socket.destroy()).unref();
  await new Promise<void>((ready) => hangingUp.listen(0, '127.0.0.1', ready));
  const { port } = hangingUp.address() as AddressInfo;
  // The lost connection ends the call and is logged; a deadline that came first would not be.
  const options = { addresses: [`127.0.0.1:${port}`], tenantId: 1, connectTimeoutMs: 60_000 };
  await assert.rejects(Client.connect(options), {
    code: 'CONNECTION_FAILED',
    retryable: true,
    helpUrl: /\.github\.io\/kimberlite\/errors\/CONNECTION_FAILED\.html$/,
  });
  await until(() => lines.length > 0);
  setLogger(null);
  assert.match(lines[0] ?? '', /^kimberlite/);
  // Messages that are already queued may still arrive.
  await queuedMessages();
  const count = lines.length;
  // Another thread delivers messages, so those of a single attempt could go unnoticed.
  for (let attempt = 0; attempt < 5; attempt += 1) {
    await assert.rejects(Client.connect(options), { code: 'CONNECTION_FAILED' });
  }
  await queuedMessages();
  hangingUp.close();
  assert.equal(lines.length, count);
  assert.throws(() => {
    setLogger(console, 9 as LogLevel);
  }, InvalidArgumentError);
});

withStream('a single event is not accepted as a list', async (client, stream) => {
  const one = 'event' as unknown as string[];
  await assert.rejects(client.append(stream, one), /put one event into an array/);
  await assert.rejects(client.appendResult(stream, one), /put one event into an array/);
  const key = { producerId: await client.openProducer(), sequence: 1 };
  await assert.rejects(client.appendResult(stream, one, { key }), /put one event into an array/);
  assert.equal((await client.streamInfo(stream)).nextOffset, 3);
});

withStream('an iterator stays ended after its loop was left', async (client, stream) => {
  const events = client.events(stream);
  for await (const event of events) {
    assert.equal(event.offset, 0);
    break;
  }
  assert.deepEqual(await events.next(), { done: true, value: undefined });
});

withStream('a signal ends a loop over live events', async (client, stream) => {
  const stop = new AbortController();
  const subscription = await client.subscribe(stream, { signal: stop.signal });
  const seen: number[] = [];
  await assert.rejects(async () => {
    for await (const event of subscription) {
      seen.push(event.offset);
      setImmediate(() => {
        stop.abort();
      });
    }
  }, CancelledError);
  assert.deepEqual(seen, [0, 1, 2]);
  subscription.close();
});

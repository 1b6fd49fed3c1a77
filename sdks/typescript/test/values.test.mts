/** Values keep their meaning: parameters, times, JSON, copies, and repeated column names. */

import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import './addon.mjs';
import {
  type AppendResult,
  type Client,
  DataClass,
  type Param,
  type StreamId,
  type TransactResult,
  type WriteOptions,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test } from '../test/harness.mjs';

const HOUR_MS = 3_600_000;

function withStream(name: string, body: (client: Client, stream: StreamId) => Promise<void>): void {
  test(name, async () => {
    const client = await testClient();
    try {
      await body(client, await client.createStream('events', DataClass.NonPHI));
    } finally {
      await client.disconnect();
    }
  });
}

const parsed = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

withStream('a Date is the same moment as a parameter and in a result', async (client, stream) => {
  await client.append(stream, ['a', 'b']);
  const [event] = await client.read(stream);
  assert.ok(event);
  const count = async (condition: string, ...params: Param[]): Promise<unknown> =>
    (
      await client.query(`SELECT COUNT(*) AS n FROM events WHERE timestamp ${condition}`, params)
    )[0]?.['n'];
  const written = event.timestamp.getTime();
  const [earlier, later] = [new Date(written - HOUR_MS), new Date(written + HOUR_MS)];
  assert.equal(await count('> ?', earlier), 2);
  assert.equal(await count('< ?', earlier), 0);
  assert.equal(await count('BETWEEN ? AND ?', earlier, later), 2);
  assert.equal(await count('> ?', later), 0);
  const [row] = await client.query<{ timestamp: number }>('SELECT timestamp FROM events');
  assert.equal(row?.timestamp, Math.floor(written / 1000));
  // A Date from another realm, such as a test runner's.
  assert.equal(await count('> ?', runInNewContext(`new Date(${earlier.getTime()})`) as Date), 2);
});

withStream("a query at an event's own time includes the event", async (client, stream) => {
  for (let number = 1; number <= 20; number += 1) {
    const fromOffset = await client.append(stream, ['x']);
    const [event] = await client.read(stream, { fromOffset });
    assert.ok(event);
    const sql = 'SELECT COUNT(*) AS n FROM events';
    const [row] = await client.queryAt(sql, [], { timestamp: event.timestamp });
    assert.equal(row?.['n'], number);
  }
});

withStream('a read takes a date, and 0 is before all events', async (client, stream) => {
  await client.append(stream, ['x']);
  const [event] = await client.read(stream);
  assert.ok(event);
  assert.equal((await client.read(stream, { asOf: event.timestamp })).length, 1);
  await client.append(stream, ['y']);
  assert.equal((await client.read(stream, { asOf: event.timestamp })).length, 1);
  for (const asOf of [0, 0n, new Date(0), new Date(-1)]) {
    assert.equal((await client.read(stream, { asOf })).length, 0);
  }
});

withStream('all typed arrays and buffers can be parameters', async (client) => {
  const bytes = new Uint8Array([1, 2, 3, 4]);
  const params = [bytes.buffer, new Uint16Array(bytes.buffer, 2), new DataView(bytes.buffer, 1, 2)];
  const { tuples } = await client.query('SELECT hex(?), hex(?), hex(?)', params);
  assert.deepEqual(tuples, [['01020304', '0304', '0203']]);
});

withStream('the error for a list recommends SQL that works', async (client, stream) => {
  const wrong = (value: unknown): Promise<unknown> => client.query('SELECT ?', [value as Param]);
  for (const list of [[7, 9], new Set([7])]) {
    await assert.rejects(wrong(list), {
      name: 'TypeError',
      message: /params\[0\].*IN \(SELECT value FROM json_each\(\?\)\).*JSON\.stringify/,
    });
  }
  await assert.rejects(wrong({ patient: 7 }), /params\[0\].*JSON\.stringify/);
  await assert.rejects(wrong(Object.create(null)), /JSON\.stringify/);
  await assert.rejects(wrong(new Date('no')), /params\[0\] is an invalid Date/);
  await client.append(stream, ['{"patient": 7}', '{"patient": 8}', '{"patient": 9}']);
  const { tuples } = await client.query(
    `SELECT id FROM events WHERE data ->> '$.patient' IN (SELECT value FROM json_each(?))`,
    [JSON.stringify([...new Set([7, 9])])],
  );
  assert.deepEqual(tuples, [[0], [2]]);
});

withStream(
  'events become JSON with their text, or their bytes in Base64',
  async (client, stream) => {
    const appended = await client.appendResult(stream, ['{"n": 1}', new Uint8Array([0, 255])]);
    const events = await client.read(stream);
    const [text, bytes] = parsed(events) as Record<string, unknown>[];
    assert.deepEqual([text?.['offset'], text?.['data']], [0, '{"n": 1}']);
    assert.deepEqual([bytes?.['offset'], bytes?.['data_base64']], [1, 'AP8=']);
    const written = String(text?.['timestamp']);
    assert.match(written, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z$/);
    assert.equal(new Date(written).getTime(), events[0]?.timestamp.getTime());
    assert.ok(written.endsWith(`${appended.timestampNs % 1_000_000_000n}Z`));
    assert.deepEqual(parsed(await client.readPage(stream)), parsed(events));
  },
);

withStream('a copy of an event keeps its time', async (client, stream) => {
  await client.append(stream, ['a']);
  const [event] = await client.read(stream);
  assert.ok(event);
  const exact = Number(event.timestampNs / 1_000_000n);
  assert.equal(Object.assign({}, event).timestamp.getTime(), exact);
  assert.equal(structuredClone(event).timestamp.getTime(), exact);
});

withStream(
  'results can be converted to JSON, each bigint with all its digits',
  async (client, stream) => {
    const appended = await client.appendResult(stream, ['a']);
    const { firstOffset, count, position } = appended;
    const timestampNs = String(appended.timestampNs);
    assert.deepEqual(parsed(appended), {
      firstOffset,
      count,
      timestampNs,
      position,
      repeated: false,
    });
    assert.deepEqual(
      { ...appended },
      { firstOffset, count, position, timestampNs: appended.timestampNs, repeated: false },
    );
    const info = parsed(await client.streamInfo(stream)) as Record<string, unknown>;
    assert.deepEqual([info['name'], info['lastTimestampNs']], ['events', timestampNs]);
    const rows = await client.query('SELECT id, timestamp_ns AS at FROM events');
    assert.deepEqual(parsed(rows), [{ id: 0, at: timestampNs }]);
    assert.deepEqual(rows[0], { id: 0, at: appended.timestampNs });
    assert.deepEqual(structuredClone(rows[0]), rows[0]);
  },
);

withStream('accessing a repeated column name is an error if the values differ', async (client) => {
  const sql = 'SELECT 1 AS id, 2 AS x, 3 AS id';
  const rows = await client.query(sql);
  const [row] = rows;
  assert.ok(row);
  assert.throws(() => row['id'], { code: 'INVALID_ARGUMENT', message: /called "id".* AS/ });
  assert.equal(row['x'], 2);
  assert.deepEqual(rows.tuples, [[1, 2, 3]]);
  // The row as a whole can still be used.
  assert.deepEqual(parsed(rows), [{ id: 3, x: 2 }]);
  for await (const other of await client.queryCursor(sql)) {
    assert.throws(() => other['id'], / AS/);
  }
  // Equal values leave no doubt, as with the key of a join.
  const [joined] = await client.query("SELECT 7 AS id, x'01' AS b, 7 AS id, x'01' AS b");
  assert.deepEqual(joined, { id: 7, b: Buffer.from([1]) });
});

withStream('an object binds parameters by name', async (client) => {
  const sql = 'SELECT :a || hex(@b) || $a || :n AS joined';
  const params = { n: 7, b: new Uint8Array([255]), a: 'é' };
  assert.equal((await client.query(sql, params))[0]?.['joined'], 'éFFé7');
  const joined = [];
  for await (const row of await client.queryCursor(sql, params)) {
    joined.push(row['joined']);
  }
  assert.deepEqual(joined, ['éFFé7']);
  await assert.rejects(client.query(sql, { a: null }), /"@b" has no value/);
  await assert.rejects(client.query(sql, { a: ['b'] } as never), /params\.a is a list/);
  await assert.rejects(client.query(sql, new Map() as never), /plain object/);
});

withStream('every copy of a result keeps `repeated`', async (client, stream) => {
  type Write = (eventId: string, options: WriteOptions) => Promise<AppendResult | TransactResult>;
  const writes: Write[] = [
    (eventId, options) => client.appendResult(stream, [{ data: '', eventId }], options),
    (eventId, options) =>
      client.transact([{ streamId: stream, events: [{ data: '', eventId }] }], options),
  ];
  const inJson = (result: object): unknown => Reflect.get(parsed(result) as object, 'repeated');
  for (const [index, write] of writes.entries()) {
    for (const expected of [false, true]) {
      const result = await write(`id-${index}`, { idempotent: true });
      const copies = [{ ...result }.repeated, structuredClone(result).repeated, inJson(result)];
      assert.deepEqual(copies, [expected, expected, expected]);
    }
  }
});

withStream('a decimal is a string with its exact digits', async (client) => {
  const digits = '-12345678901234567890.5';
  const rows = await client.query('SELECT decimal(?, 38, 2) AS amount', [digits]);
  assert.deepEqual(rows.tuples, [[`${digits}0`]]);
  assert.equal(rows.columns[0]?.declaredType, 'DECIMAL(38,2)');
});

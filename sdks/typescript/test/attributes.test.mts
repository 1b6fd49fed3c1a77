/** Attributes in JavaScript: dates, objects, copies, borrowed memory, and bad input. */

import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import './addon.mjs';
import {
  Batch,
  type Client,
  DataClass,
  type NewEvent,
  type StreamEvent,
  type StreamId,
  fromCloudEvents,
  toCloudEvent,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test } from '../test/harness.mjs';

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

/** Appends an event and reads it back. */
async function stored(client: Client, stream: StreamId, event: NewEvent): Promise<StreamEvent> {
  const [read] = await client.read(stream, { fromOffset: await client.append(stream, [event]) });
  assert.ok(read);
  return read;
}

/** JavaScript can neither write this text nor hold its number. */
const METADATA = '{"b": 1.50, "a": 9007199254740993}';
const FULL = {
  data: 'a',
  type: 'visit.created',
  subject: '\uFEFFZoë',
  eventId: 'e-1',
  timeNs: -1n,
  metadataJson: METADATA,
};

withStream('an event has properties only for its attributes', async (client, stream) => {
  const absent = { data: 'c', type: '', subject: null, time: undefined } as unknown as NewEvent;
  await client.append(stream, ['a', { data: Buffer.from('b'), type: 't' }, absent]);
  const plain = ['data', 'offset', 'timestamp', 'timestampNs'];
  assert.deepEqual(
    (await client.read(stream)).map((event) => Object.keys(event).sort()),
    [plain, [...plain, 'type'], plain],
  );
});

withStream('a time is a Date and exact, also before 1970', async (client, stream) => {
  const times: [Partial<NewEvent>, bigint, string][] = [
    [{ time: new Date(0) }, 0n, '1970-01-01T00:00:00.000Z'],
    [{ time: runInNewContext('new Date(-1)') as Date }, -1_000_000n, '1969-12-31T23:59:59.999Z'],
    [{ timeNs: -1n }, -1n, '1969-12-31T23:59:59.999Z'],
    [{ timeNs: 1_999_999n, time: new Date(1) }, 1_999_999n, '1970-01-01T00:00:00.001Z'],
    [{ timeNs: -(2n ** 63n) }, -(2n ** 63n), '1677-09-21T00:12:43.145Z'],
  ];
  for (const [given, timeNs, time] of times) {
    const event = await stored(client, stream, { data: '', ...given });
    assert.deepEqual([event.timeNs, event.time?.toISOString()], [timeNs, time]);
  }
});

withStream('metadata is an object and a text', async (client, stream) => {
  const metadata = { traceparent: '00-1', tags: ['é'] };
  const event = await stored(client, stream, { data: '', metadata });
  assert.equal(event.metadataJson, '{"traceparent":"00-1","tags":["é"]}');
  assert.deepEqual(Object.freeze(event).metadata, metadata);
  assert.equal(event.metadata, event.metadata);
});

withStream('an event and its copies can be appended without loss', async (client, stream) => {
  const event = await stored(client, stream, FULL);
  const again = async (copy: NewEvent): Promise<unknown> => {
    const { data, type, subject, eventId, timeNs, metadataJson } = await stored(
      client,
      stream,
      copy,
    );
    return { data: `${data}`, type, subject, eventId, timeNs, metadataJson };
  };
  assert.deepEqual(await again(event), FULL);
  const copy: NewEvent = Object.assign({}, event);
  for (const other of [copy, structuredClone(event), event]) {
    assert.deepEqual(other.metadata, JSON.parse(METADATA));
    assert.deepEqual(await again(other), FULL);
  }
  // A change of only one form of a value must not be dropped.
  await assert.rejects(again({ ...copy, time: new Date(5) }), /time and a timeNs that differ/);
  await assert.rejects(again({ ...copy, metadata: {} }), /metadataJson that differ/);
  Object.assign(event.metadata ?? {}, { b: 2 });
  await assert.rejects(again(event), /metadataJson that differ/);
});

withStream('an event becomes JSON with its attributes', async (client, stream) => {
  const { timestamp: _, ...json } = (await stored(client, stream, FULL)).toJSON();
  assert.deepEqual(json, {
    offset: 0,
    data: 'a',
    type: FULL.type,
    subject: FULL.subject,
    event_id: 'e-1',
    time: '1969-12-31T23:59:59.999999999Z',
    metadata: METADATA,
  });
});

withStream('attributes outlive a borrowed page', async (client, stream) => {
  // More values and bytes than the reused buffers hold, with runs of equal types.
  const given = Array.from({ length: 3_000 }, (_, n) => ({
    data: 'x'.repeat(n % 1_000),
    type: `t${Math.floor(n / 7)}`,
    timeNs: n % 3 === 0 ? undefined : BigInt(n),
    metadata: { n },
  }));
  await client.append(stream, given);
  const kept: StreamEvent[] = [];
  for await (const page of client.pages(stream, { pageEvents: 1_000, borrow: true })) {
    assert.equal(`${page.data}`, page.events.map(({ offset }) => given[offset]?.data).join(''));
    kept.push(...page);
  }
  assert.equal(kept[1]?.data.length, 0);
  const attributes = ({ type, timeNs, metadata }: NewEvent): unknown => [type, timeNs, metadata];
  assert.deepEqual(kept.map(attributes), given.map(attributes));
});

withStream('an append from within toJSON leaves the batch intact', async (client, stream) => {
  let inner: Promise<unknown> | undefined;
  const toJSON = (): object => {
    inner = client.append(stream, ['inner', 'events']);
    return {};
  };
  const fromOffset = await client.append(stream, ['a', { data: 'bc', metadata: { toJSON } }]);
  await inner;
  const events = await client.read(stream, { fromOffset, maxEvents: 2 });
  assert.deepEqual(
    events.map((event) => `${event.data}`),
    ['a', 'bc'],
  );
});

withStream('a batch appends the same events as its list', async (client, stream) => {
  const lists = [
    ['é', FULL, Buffer.from([0, 255]), { data: '', subject: 's', time: new Date(0) }],
    [{ data: 'a', metadata: { b: 1 } }, 'c'],
    [Buffer.from('alone')],
  ];
  const batch = new Batch();
  for (const list of lists) {
    batch.refill(list);
    const fromOffset = await client.append(stream, list);
    await client.append(stream, ['other', { data: 'events', type: 'reuse the packer' }]);
    assert.equal((await client.appendResult(stream, batch)).count, list.length);
    await client.append(stream, batch);
    await client.transact([{ streamId: stream, events: batch }]);
    const read = (await client.read(stream, { fromOffset })).map((event) => {
      const { offset: _, timestamp: __, ...given } = event.toJSON();
      return given;
    });
    const first = read.slice(0, list.length);
    assert.deepEqual(read.slice(list.length + 2), [...first, ...first, ...first]);
  }
  assert.deepEqual([...new Batch([FULL])], [{ ...FULL, data: Buffer.from('a') }]);
});

withStream('a batch shares no memory with events or pending appends', async (client, stream) => {
  const data = Buffer.from('ab');
  const batch = new Batch([data]);
  data.fill(0);
  for (const event of batch) {
    (event.data as Buffer).fill(0);
  }
  const pending = Array.from({ length: 10 }, (_, n) => {
    const appended = client.append(stream, batch);
    batch.refill([`${n}`]);
    return appended;
  });
  await Promise.all(pending);
  assert.equal((await client.read(stream)).map((event) => event.data).join(''), 'ab012345678');
});

withStream('a batch rejects bad events and keeps its own', async (client, stream) => {
  const batch = new Batch(['kept']);
  const endless = (function* () {
    for (;;) yield 'a';
  })();
  const bad: [unknown, RegExp][] = [
    ['text', /must be a list/],
    [['a', { data: 'b', subject: '\uD800' }], /InvalidUtf8Error.*events\[1\]\.subject/],
    [[{ data: 'a', event_id: 'e' }], /events\[0\] has the property event_id/],
    [endless, /LimitExceededError.*65536/],
  ];
  for (const [events, error] of bad) {
    assert.throws(() => {
      batch.refill(events as string[]);
    }, error);
  }
  await assert.rejects(client.append(stream, new Batch()), { name: 'InvalidArgumentError' });
  await client.append(stream, batch);
  assert.equal((await client.read(stream)).map((event) => event.data).join(), 'kept');
  assert.equal(new Batch(Array<string>(65_536).fill('')).length, 65_536);
});

withStream('the error for a bad attribute names it', async (client, stream) => {
  const [TYPE, INVALID] = ['TypeError', 'InvalidArgumentError'];
  const bad: [object, string, RegExp][] = [
    [{ data: undefined }, TYPE, /events\[1\]\.data must be/],
    [{ data: { room: 7 } }, TYPE, /events\[1\]\.data must be/],
    [{ data: '\uD800' }, 'InvalidUtf8Error', /events\[1\]\.data/],
    [{ event_id: 'e' }, TYPE, /events\[1\] has the property event_id.* eventId/],
    [{ timestamp: new Date() }, TYPE, /property timestamp/],
    [{ type: 7 }, TYPE, /events\[1\]\.type must be a string/],
    [{ subject: '\uD800' }, 'InvalidUtf8Error', /events\[1\]\.subject/],
    [{ time: Date.now() }, TYPE, /\.time must be a Date/],
    [{ time: new Date('no') }, INVALID, /\.time is an invalid Date/],
    [{ time: new Date('2263-01-01') }, INVALID, /\.time does not fit/],
    [{ timeNs: 5 }, TYPE, /\.timeNs must be a bigint/],
    [{ timeNs: 2n ** 63n }, INVALID, /\.timeNs does not fit/],
    [{ timeNs: -(2n ** 63n) - 1n }, INVALID, /\.timeNs does not fit/],
    [{ metadata: '{}' }, TYPE, /\.metadata must be .*metadataJson/],
    [{ metadata: new Map([['a', 1]]) }, TYPE, /\.metadata must be .* not Map/],
    [{ metadata: { a: 1n } }, TYPE, /\.metadata cannot be written/],
    [{ metadata: { a: { b: NaN } } }, TYPE, /\.metadata field "b" must be/],
    [{ metadata: { a: new Set([1]) } }, TYPE, /\.metadata field "a" must be/],
    [{ metadata: { toJSON: () => undefined } }, TYPE, /\.metadata\.toJSON/],
    [{ metadata: {}, metadataJson: '{' }, INVALID, /differ/],
  ];
  for (const [fields, name, message] of bad) {
    await assert.rejects(client.append(stream, ['a', { data: '', ...fields }]), { name, message });
  }
  await assert.rejects(
    client.append(stream, { data: 'a' } as never),
    /put one event into an array/,
  );
  assert.deepEqual(await client.read(stream), []);
});

withStream('generated identities contain the commit time', async (client, stream) => {
  const plain = await stored(client, stream, { data: '1', type: 't' });
  const { id } = JSON.parse(toCloudEvent(plain, '/')) as { id: string };
  assert.equal(id, `0-${plain.timestampNs}`);
  assert.equal(plain.identity, undefined);
  const [event] = await client.read(stream, { types: ['t'] });
  assert.equal(event?.identity, `${stream}-${id}`);
  assert.ok(!Object.keys(event).includes('identity') && !('identity' in event.toJSON()));
});

withStream('requestId and lastTimestampNs reach the library', async (client, stream) => {
  const { timestampNs } = await client.appendResult(stream, ['a'], { requestId: 'r' });
  const again = await client.appendResult(stream, ['a'], { requestId: 'r' });
  assert.match(JSON.stringify(again), /"repeated":true/);
  await assert.rejects(client.append(stream, ['a'], { requestId: '' }), /requestId is empty/);
  const first = (lastTimestampNs: bigint) => [
    () => client.read(stream, { fromOffset: 1, lastTimestampNs }),
    () => client.pages(stream, { fromOffset: 1, lastTimestampNs }).next(),
    () => client.events(stream, { fromOffset: 1, lastTimestampNs }).next(),
  ];
  await Promise.all(first(timestampNs).map((read) => read()));
  for (const read of first(timestampNs - 1n)) {
    await assert.rejects(read, { code: 'OFFSET_OUT_OF_RANGE' });
  }
});

withStream('CloudEvents come as text or bytes, and leave as they came', async (client, stream) => {
  const time = '2026-03-01T12:00:00.123456789Z';
  const cloud = { specversion: '1.0', id: '1', source: '/é', type: 't', time, data: { a: 1 } };
  const [event] = fromCloudEvents(Buffer.from(JSON.stringify(cloud)));
  assert.ok(event);
  assert.deepEqual(event.metadata, { source: '/é' });
  const read = await stored(client, stream, event);
  assert.deepEqual(JSON.parse(toCloudEvent(read, '/other')), cloud);

  assert.throws(() => fromCloudEvents(cloud as never), /json must be JSON in a string/);
  assert.throws(() => fromCloudEvents(''), { code: 'INVALID_ARGUMENT' });
  assert.throws(() => fromCloudEvents('"\uD800"'), { code: 'INVALID_UTF8' });
  assert.throws(() => fromCloudEvents(new Uint8Array([255])), { code: 'INVALID_UTF8' });
  assert.throws(() => toCloudEvent(null as never, '/'), /event must be an event that was read/);
  assert.throws(() => toCloudEvent(event as never, '/'), /event\.offset must be/);
  assert.throws(() => toCloudEvent(read, undefined as never), /source must be a string/);
});

withStream(
  'columns of equal, mixed and non-ASCII strings arrive intact',
  async (client, stream) => {
    for (const texts of [
      ['ab'],
      ['é𝄞'],
      ['a', 'bc'],
      ['a', 'é', ''],
      ['é'.repeat(100), 'a'.repeat(200)],
    ]) {
      for (const length of [1, 2, 7]) {
        const wanted = Array.from({ length }, (_, index) => texts[index % texts.length] ?? '');
        const given = wanted.map((text) => ({ data: text, type: text, subject: text }));
        const read = await client.read(stream, { fromOffset: await client.append(stream, given) });
        assert.deepEqual(
          read.map(({ data, type = '', subject = '' }) => ({ data: `${data}`, type, subject })),
          given,
        );
      }
    }
    // Together, the halves would be a valid pair.
    await assert.rejects(client.append(stream, ['\ud834', '\udd1e']), { code: 'INVALID_UTF8' });
  },
);

withStream('batches of every mixture and size arrive intact', async (client, stream) => {
  let seed = 1;
  const below = (end: number): number => (seed = (seed * 48_271) % 2_147_483_647) % end;
  // Most texts are ASCII, so that other characters fall on the edges of joined strings.
  const text = (most: number): string =>
    below(4) === 0 ? '' : `${['é', '€', '𝄞'][below(60)] ?? ''}${seed}`.padEnd(below(most), '.');
  for (const [length, dataUnits] of [
    [3, 9],
    [5_000, 20],
    [1_100, 4_000],
    [2, 9],
    [300, 200],
  ] as const) {
    let [kind, type] = [0, ''];
    const given = Array.from({ length }, (): string | Buffer | NewEvent => {
      kind = below(10) === 0 ? below(3) : kind;
      type = below(3) === 0 ? text(20) : type;
      const data = below(2) === 0 ? text(dataUnits) : Buffer.from(text(dataUnits));
      return [data, { data, eventId: text(40) }, { data, type, subject: text(200) }][kind] ?? '';
    });
    // A rejected batch must leave nothing behind.
    await assert.rejects(client.append(stream, [...given, { data: '', eventId: '\uD800' }]), {
      message: new RegExp(`events\\[${length}\\]\\.eventId`),
    });
    await client.append(stream, [FULL, FULL]);
    const fromOffset = await client.append(stream, given);
    const fields = (event: string | Buffer | NewEvent): string[] =>
      typeof event === 'string' || Buffer.isBuffer(event)
        ? [String(event), '', '', '']
        : [String(event.data), event.type ?? '', event.subject ?? '', event.eventId ?? ''];
    const read: string[][] = [];
    for await (const event of client.events(stream, { fromOffset })) {
      read.push(fields(event));
    }
    assert.deepEqual(read, given.map(fields));
  }
});

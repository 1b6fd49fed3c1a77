/** Tests the package in runtimes without a page: Node, Deno and Bun. */

import assert from 'node:assert/strict';
import {
  Bytes,
  CancelledError,
  Client,
  ConnectionFailedError,
  DataClass,
  InvalidArgumentError,
  LimitExceededError,
  LogLevel,
  SubscriptionState,
  fromCloudEvents,
  loadModule,
  setLogger,
  toCloudEvent,
} from '../dist/index.js';
import { Aggregate, EventCodec } from '../dist/typed.js';
import { Server, rejectingAddress } from './server.mjs';
import { test, until } from '../../typescript/test/harness.mjs';

/** Runs a test with its own server, client and stream. */
function withClient(name: string, body: (client: Client, server: Server) => Promise<void>): void {
  test(name, async () => {
    await using server = await Server.start();
    await using client = await Client.connect(server.options);
    await body(client, server);
  });
}

// These two must be the first tests, because afterwards the module is loaded.
test('CloudEvents need the module, and the error says how to load it', () => {
  assert.throws(() => fromCloudEvents('[]'), /await loadModule\(\)/);
});

test('connecting can be cancelled while the module is loaded', async () => {
  const aborted = new AbortController();
  const options = { addresses: [await rejectingAddress()], tenantId: 1, signal: aborted.signal };
  const connecting = Client.connect(options);
  aborted.abort();
  await assert.rejects(connecting, CancelledError);
});

test('CloudEvents need no client, and outlast an error and a large input', async () => {
  await loadModule();
  const cloud = (data: string): string =>
    JSON.stringify({ specversion: '1.0', id: '1', source: '/', type: 'é', data });
  const [first] = fromCloudEvents(cloud('a'));
  assert.throws(() => fromCloudEvents('{'), InvalidArgumentError);
  assert.throws(() => fromCloudEvents(new Uint8Array([255])), { code: 'INVALID_UTF8' });
  assert.equal(fromCloudEvents(cloud('x'.repeat(4_000_000)))[0]?.data.length, 4_000_002);
  assert.deepEqual(fromCloudEvents('[]'), []);
  assert.deepEqual([`${first?.data}`, first?.type, first?.metadata], ['"a"', 'é', { source: '/' }]);
});

withClient('events go in as texts and bytes and come out as both', async (client) => {
  const stream = await client.createStream('events', DataClass.PHI);
  const texts = ['', 'plain', 'žluťoučký', '𝄞 clef', '\uFEFFmark'];
  const long = texts.map((text) => text.repeat(100));
  // Only short texts are encoded together.
  await client.append(stream, texts);
  await client.append(stream, [...long, new Uint8Array([0, 255])]);
  const events = await client.read(stream);
  assert.deepEqual(
    events.slice(0, -1).map((event) => `${event.data}`),
    [...texts, ...long],
  );
  const bytes = events.at(-1)?.data;
  assert.ok(bytes instanceof Bytes);
  assert.ok(bytes.equals(new Uint8Array([0, 255])));
  assert.deepEqual([bytes.toString('hex'), bytes.toString('base64')], ['00ff', 'AP8=']);
  assert.equal(JSON.stringify(bytes), '{"type":"Buffer","data":[0,255]}');
  assert.match(JSON.stringify(events.at(-1)), /"data_base64":"AP8="/);
});

withClient('attributes outlive a borrowed page, and become CloudEvents', async (client) => {
  const stream = await client.createStream('visits', DataClass.PHI);
  const subjects = ['\uFEFFZoë', '𝄞'];
  const { timestampNs } = await client.appendResult(
    stream,
    subjects.map((subject) => ({ data: '7', subject, time: new Date(-1) })),
  );
  const kept = [];
  for await (const page of client.pages(stream, { pageEvents: 1, borrow: true })) {
    kept.push(...page.events.map((event) => ({ event, line: toCloudEvent(event, '/visits') })));
  }
  const cloud = { specversion: '1.0', source: '/visits', type: 'kimberlite.event', data: 7 };
  const time = '1969-12-31T23:59:59.999Z';
  assert.deepEqual(
    kept.map(({ event, line }) => [event.subject, JSON.parse(line) as unknown]),
    subjects.map((subject, at) => [
      subject,
      { ...cloud, id: `${at}-${timestampNs}`, subject, time },
    ]),
  );
});

withClient('parameters and rows keep their types', async (client) => {
  const params = [null, true, 7, -0.5, 2n ** 62n, 'text', new Uint8Array([1, 2])];
  const columns = params.map((_, index) => `?${index + 1} AS c${index}`).join(', ');
  const rows = await client.query(`SELECT ${columns}`, params);
  const values = rows.tuples[0]?.map((value) =>
    value instanceof Uint8Array ? new Uint8Array(value) : value,
  );
  assert.deepEqual(values, [null, 1, 7, -0.5, 2n ** 62n, 'text', new Uint8Array([1, 2])]);
});

withClient('pages, cursors and the chain are the same as elsewhere', async (client) => {
  const stream = await client.createStream('many', DataClass.NonPHI);
  const count = 2_500;
  await client.append(
    stream,
    Array.from({ length: count }, (_, n) => `{"n": ${n}}`),
  );
  const lengths: number[] = [];
  for await (const page of client.pages(stream, { pageEvents: 1_000, borrow: true })) {
    lengths.push(page.length);
  }
  assert.deepEqual(lengths, [1_000, 1_000, 500]);
  let sum = 0;
  const sql = "SELECT data ->> '$.n' AS n FROM many";
  for await (const row of await client.queryCursor<{ n: number }>(sql)) {
    sum += row.n;
  }
  assert.equal(sum, (count * (count - 1)) / 2);
  const found = await client.verifyLocally(stream);
  assert.deepEqual([found.valid, found.count], [true, count]);
});

withClient('a subscription and its client outlive a restart', async (client, server) => {
  const stream = await client.createStream('live', DataClass.NonPHI);
  await client.append(stream, ['before']);
  await using subscription = await client.subscribe(stream);
  const seen: string[] = [];
  const reading = (async () => {
    for await (const event of subscription) {
      seen.push(`${event.offset} ${event.data}`);
      if (seen.length === 2) {
        break;
      }
    }
  })();
  await server.stop();
  await server.start();
  await client.append(stream, ['after']);
  await reading;
  assert.deepEqual(seen, ['0 before', '1 after']);
});

withClient(
  'a subscription reports a lost connection, and catches up again',
  async (client, server) => {
    const stream = await client.createStream('live', DataClass.NonPHI);
    const states: SubscriptionState[] = [];
    await using subscription = await client.subscribe(stream, {
      onState: (state) => states.push(state),
    });
    const waiting = subscription.nextEvents();
    await until(() => states.at(-1) === SubscriptionState.CaughtUp);
    await server.stop();
    await until(() => states.at(-1) === SubscriptionState.Disconnected);
    await server.start();
    await until(() => states.at(-1) === SubscriptionState.CaughtUp);
    await client.append(stream, ['after']);
    assert.equal((await waiting).length, 1);
  },
);

withClient('a reader renews its lease while JavaScript makes no call', async (client, server) => {
  const stream = await client.createStream('skipped', DataClass.NonPHI);
  await using reader = await client.reader('idle', { types: ['wanted'] });
  await using other = await Client.connect(server.options);
  const lag = async (): Promise<unknown> => (await other.readers())[0]?.lagEvents;
  const { position } = await client.appendResult(stream, ['without a type']);
  while (reader.place.position <= position) {
    await reader.nextEvents({ timeoutMs: 10 });
  }
  // Only a renewal can store that place, and the other client has an instance of its own.
  await until(async () => (await lag()) === 0);
});

withClient('a cancelled transaction is settled with its key', async (client) => {
  const streamId = await client.createStream('settled', DataClass.NonPHI);
  const appends = [{ streamId, events: ['once'] }];
  // With a producer and a connection, the next transaction is sent at once.
  await client.transact(appends);
  const aborted = new AbortController();
  const sent = client.actingFor('ann').transact(appends, { signal: aborted.signal });
  aborted.abort();
  const error: unknown = await sent.catch((thrown: unknown) => thrown);
  assert.ok(error instanceof CancelledError && error.appendKey !== undefined);
  const { firstOffsets } = await client
    .actingFor('ann')
    .transact(appends, { key: error.appendKey });
  assert.deepEqual([firstOffsets, (await client.streamInfo(streamId)).nextOffset], [[1], 2]);
});

withClient('waiting ends with its signal', async (client) => {
  const stream = await client.createStream('silent', DataClass.NonPHI);
  await using subscription = await client.subscribe(stream);
  const why = new Error('enough');
  const aborted = new AbortController();
  const waiting = subscription.nextEvents({ signal: aborted.signal });
  aborted.abort(why);
  await assert.rejects(waiting, (error) => error instanceof CancelledError && error.cause === why);
});

withClient('a logger may use the client', async (client, server) => {
  const lines: string[] = [];
  const calls: Promise<unknown>[] = [];
  const log = (line: string): void => {
    lines.push(line);
    calls.push(client.streams());
  };
  setLogger({ error: log, warn: log, info: log, debug: log }, LogLevel.Debug);
  try {
    await server.stop();
    await server.start();
    await client.streams();
    await Promise.all(calls);
    assert.ok(lines.length > 0, 'a lost connection is logged');
  } finally {
    setLogger(null);
  }
});

test('unsupported features are refused by name', async () => {
  const at = (address: string): Parameters<typeof Client.connect>[0] => ({
    addresses: [address],
    tenantId: 1,
    connectTimeoutMs: 120_000,
  });
  const rejecting = await rejectingAddress();
  await assert.rejects(Client.connect(at('memory:')), /memory:/);
  const withFile = { ...at(`tls://${rejecting}`), tlsCaFile: 'ca.pem' };
  await assert.rejects(Client.connect(withFile), (error) => {
    return error instanceof InvalidArgumentError && error.message.includes('tls_ca_file');
  });
  await assert.rejects(Client.connect(at(rejecting)), (error) => {
    return error instanceof ConnectionFailedError && error.message.includes(`ws://${rejecting}`);
  });
  await assert.rejects(Client.connect(at(`ws://${rejecting}/db/`)), /CONNECTION_FAILED.*\/db\//s);
  for (const paths of [['x'], ['/?token=x'], ['/a', '/b']]) {
    const addresses = paths.map((path) => `ws://${rejecting}${path}`);
    await assert.rejects(Client.connect({ addresses, tenantId: 1 }), InvalidArgumentError);
  }
});

withClient('an event too large for memory does not affect other calls', async (client) => {
  const stream = await client.createStream('large', DataClass.NonPHI);
  // Its pages are never accessed, so it uses no memory.
  const huge = new Uint8Array(2 ** 31);
  await assert.rejects(client.append(stream, [huge]), LimitExceededError);
  assert.equal(await client.append(stream, ['small']), 0);
});

withClient('an object binds parameters by name', async (client) => {
  const sql = 'SELECT :a || hex(@b) || $a || :n AS joined';
  const params = { n: 7, b: new Uint8Array([255]), a: 'é' };
  assert.equal((await client.query(sql, params))[0]?.['joined'], 'éFFé7');
  const joined = [];
  for await (const row of await client.queryCursor(sql, params)) {
    joined.push(row['joined']);
  }
  assert.deepEqual(joined, ['éFFé7']);
  await assert.rejects(client.query(sql, { a: null }), /"@b" has no value/);
});

withClient('competing commands create their stream, which is followed by name', async (client) => {
  const codec = new EventCodec<{ type: 'noted'; data: { text: string } }>({ noted: null });
  const notes = new Aggregate({
    codec,
    initial: () => '',
    evolve: (all, { data }) => all + data.text,
    createStream: DataClass.NonPHI,
  });
  const note = () =>
    notes.execute(client, 'notes', (all) => [{ type: 'noted', data: { text: `é${all.length}` } }]);
  await Promise.all([note(), note()]);
  assert.equal((await notes.load(client, 'notes')).state, 'é0é2');
  await using subscription = await client.subscribe('notes', { fromNow: true });
  await note();
  assert.deepEqual(
    (await subscription.nextEvents()).map((event) => codec.decode(event)?.data.text),
    ['é4'],
  );
  // A command does not bypass a wrapper that masks events.
  const wrapper = client.actingFor('dr-lee');
  wrapper.appendResult = (stream, _events, options) =>
    client.appendResult(stream, [{ type: 'noted', data: '{"text":"*"}' }], options);
  const secret = () => [{ type: 'noted' as const, data: { text: 'SECRET' } }];
  await assert.rejects(notes.execute(wrapper, 'notes', secret), /beforeWrite/);
  assert.equal((await notes.load(client, 'notes')).state, 'é0é2é4');
});

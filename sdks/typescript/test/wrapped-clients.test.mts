/** An aggregate calls the public methods of any client that could tell the difference. */

import assert from 'node:assert/strict';
import './addon.mjs';
import {
  Client,
  DataClass,
  type NewEvent,
  OffsetMismatchError,
  RemovedError,
  TimeoutError,
} from '@kimberlite/client';
import { instrument } from '@kimberlite/client/opentelemetry';
import { testClient } from '@kimberlite/client/testing';
import { Aggregate, EventCodec } from '@kimberlite/client/typed';
import * as sdk from '@opentelemetry/sdk-trace';
import { test } from '../test/harness.mjs';

interface Noted {
  type: 'noted';
  data: { text: string };
}

const notes = new Aggregate({
  codec: new EventCodec<Noted>({ noted: null }),
  initial: (): string[] => [],
  evolve: (state, { data }) => [...state, data.text],
  copy: structuredClone,
  createStream: DataClass.NonPHI,
  maxAttempts: 3,
});

const note =
  (...texts: string[]) =>
  (): Noted[] =>
    texts.map((text) => ({ type: 'noted', data: { text } }));

type Append = Client['appendResult'];
type Method = (...values: unknown[]) => unknown;

const appendResult: Append = Reflect.get(Client.prototype, 'appendResult');

/** Returns an `appendResult` that masks the data, on `target` or else on its receiver. */
const masking = (target?: Client): Append =>
  function (this: Client, stream, events, options) {
    const masked = [...(events as NewEvent[])].map((event) => ({
      ...event,
      data: (event.data as string).replace('SECRET', '***'),
    }));
    return appendResult.call(target ?? this, stream, masked, options);
  };

/** Returns a proxy that notes the names of the methods that are called. */
const spying = (client: Client, calls: PropertyKey[], own: Partial<Client> = {}): Client =>
  new Proxy(client, {
    get(target, name): unknown {
      const value: unknown = Reflect.get(own, name) ?? Reflect.get(target, name);
      return typeof value === 'function'
        ? (...values: unknown[]) => (calls.push(name), (value as Method).apply(target, values))
        : value;
    },
  });

const WRAPPERS: Record<string, (client: Client) => Client> = {
  proxy: (client) => spying(client, [], { appendResult: masking() }),
  instance: (client) => Object.assign(client.actingFor('dr-lee'), { appendResult: masking() }),
  subclass: (client) => {
    const prototype = Object.assign(Object.create(Client.prototype) as object, {
      appendResult: masking(),
    });
    return Object.setPrototypeOf(client, prototype) as Client;
  },
  heir: (client) =>
    Object.assign(Object.create(client) as Client, {
      appendResult: masking(client),
      readPage: client.readPage.bind(client),
      read: client.read.bind(client),
      query: client.query.bind(client),
    }),
  prototype: (client) => {
    Client.prototype.appendResult = masking();
    return client;
  },
};

for (const [name, wrap] of Object.entries(WRAPPERS)) {
  test(`a masking client stores masked events, once for each request id (${name})`, async () => {
    await using plain = await testClient();
    const client = wrap(plain);
    try {
      for (const subject of [undefined, 'patient/7']) {
        const stream = subject === undefined ? 'notes' : 'patients';
        const request = { subject, requestId: 'r'.repeat(200), metadata: { why: 'care' } };
        const first = await notes.execute(client, stream, note('SECRET', 'b'), request);
        const later = await notes.execute(client, stream, note('c'), { subject });
        for (const snapshot of [undefined, later]) {
          const again = await notes.execute(client, stream, note('d'), { ...request, snapshot });
          assert.deepEqual(again.state, ['***', 'b', 'c']);
          assert.deepEqual([first.repeated, again.repeated], [false, true]);
          assert.equal(again.commitPosition, first.commitPosition);
        }
        assert.equal((await plain.read(stream))[0]?.metadata?.['why'], 'care');
      }
    } finally {
      Client.prototype.appendResult = appendResult;
    }
  });
}

test('a subclass keeps its overrides through connect and actingFor', async () => {
  // The constructor is private for TypeScript, but JavaScript can extend the class.
  class Masking extends (Client as unknown as ObjectConstructor) {
    appendResult = masking();
  }
  const options = { addresses: ['memory:'], tenantId: 1 };
  await using client = await (Masking as unknown as typeof Client).connect(options);
  await notes.execute(client, 'notes', note('SECRET'));
  await notes.execute(client.actingFor('dr-lee'), 'notes', note('SECRET'));
  assert.deepEqual((await notes.load(client, 'notes')).state, ['***', '***']);
  await using detached = await Client.connect.call(undefined, options);
  assert.equal(detached.constructor, Client);
});

test('a wrapper sees reads and queries, and an erasure is still noticed', async () => {
  await using client = await testClient();
  const calls: PropertyKey[] = [];
  const spy = spying(client, calls);
  const subject = 'patient/7';
  const snapshot = await notes.execute(spy, 'notes', note('a', 'b'), { subject });
  const loaded = await notes.load(spy, 'notes', { subject, snapshot });
  assert.deepEqual(calls, ['readPage', 'appendResult', 'read', 'readPage']);
  assert.deepEqual(loaded, await notes.load(client, 'notes', { subject, snapshot }));
  const { streamId } = await client.streamInfo('notes');
  await client.eraseOffsets('request', streamId, [0]);
  await assert.rejects(notes.load(spy, 'notes', { subject, snapshot }), RemovedError);
  await assert.rejects(notes.load(spy, 'notes', { subject: '' }), /subject must be non-empty/);
});

test('the error of an override is thrown, and only a conflict is retried', async () => {
  await using client = await testClient();
  const cases = [
    [new TimeoutError(), 1],
    [new RangeError(), 1],
    [new OffsetMismatchError(), 3],
  ] as const;
  for (const [error, attempts] of cases) {
    const calls: PropertyKey[] = [];
    const failing = spying(client, calls, { appendResult: () => Promise.reject(error) });
    await assert.rejects(notes.execute(failing, 'notes', note('a')), (thrown) => thrown === error);
    assert.equal(calls.filter((name) => name === 'appendResult').length, attempts);
  }
});

test('a traced client has a span for each call, and keeps the subject check', async () => {
  await using client = await testClient();
  const subject = 'patient/7';
  const snapshot = await notes.execute(client, 'notes', note('a', 'a'), { subject });
  const exporter = new sdk.InMemorySpanExporter();
  const spanProcessors = [new sdk.SimpleSpanProcessor({ exporter })];
  instrument(client, { tracerProvider: new sdk.TracerProvider({ spanProcessors }) });
  await notes.execute(client, 'notes', note('a'), { subject, snapshot });
  const names = exporter.getFinishedSpans().map((span) => span.name);
  assert.deepEqual(names, ['read', 'read', 'append']);
  const checks = (await client.read('notes')).map((event) => event.metadata?.['subjectcheck']);
  assert.ok(checks[1] !== undefined && checks[1] === checks[2]);
});

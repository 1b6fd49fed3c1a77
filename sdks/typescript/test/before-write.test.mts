/** The hook sees every event that a client writes, and nothing bypasses an override silently. */

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import './addon.mjs';
import {
  Batch,
  type BeforeWrite,
  Client,
  DataClass,
  InvalidArgumentError,
  fromCloudEvents,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { Aggregate, EventCodec, executeAll } from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

interface Noted {
  type: 'noted';
  data: { text: string };
}

const notes = new Aggregate({
  codec: new EventCodec<Noted>({ noted: null }),
  initial: (): string[] => [],
  evolve: (state, { data }) => [...state, data.text],
  createStream: DataClass.NonPHI,
});

const SECRET = '{"text":"SECRET"}';
const CLOUD_EVENT = `{"specversion":"1.0","id":"1","source":"/a","type":"t","data":${SECRET}}`;
const secret = (): Noted[] => [{ type: 'noted', data: { text: 'SECRET' } }];
const hooked = (beforeWrite: BeforeWrite): Promise<Client> => testClient(1, { beforeWrite });

const mask: BeforeWrite = (event) => ({
  ...event,
  data: event.data.toString().replace('SECRET', '***'),
});

const WRITES = {
  append: (c, s) => c.append(s, [SECRET]),
  'append of bytes': (c, s) => c.append(s, new Set([Buffer.from(SECRET)])),
  'append of a batch': (c, s) => c.append(s, new Batch([SECRET])),
  'append of a CloudEvent': (c, s) => c.append(s, fromCloudEvents(CLOUD_EVENT)),
  appendResult: (c, s) => c.appendResult(s, [{ data: SECRET }], { requestId: 'r' }),
  transact: (c, s) => c.transact([{ streamId: s, events: new Batch([SECRET]) }]),
  execute: (c, s) => notes.execute(c, s, secret, { subject: 'a' }),
  executeAll: (c, s) => executeAll(c, [notes.part(s), notes.part('other')], () => [secret(), []]),
  'executeAll without a load': (c, s) => executeAll(c, [notes.appendOnly(s)], () => [secret()]),
} satisfies Record<string, (client: Client, stream: string) => Promise<unknown>>;

test('every write is changed or rejected, also in an acting client', async () => {
  await using connected = await hooked((event, stream) => {
    if (String(stream).startsWith('rejected')) throw new RangeError();
    return mask(event, stream);
  });
  let count = 0;
  for (const client of [connected, connected.actingFor('dr-lee')]) {
    for (const [name, write] of Object.entries(WRITES)) {
      const masked = `masked${++count}`;
      const rejected = `rejected${count}`;
      await client.createStream(masked, DataClass.NonPHI);
      await client.createStream(rejected, DataClass.NonPHI);
      await write(client, masked);
      await assert.rejects(write(client, rejected), RangeError, name);
      const stored = [...(await client.read(masked)), ...(await client.read(rejected))];
      assert.equal(stored.map(({ data }) => data).join(), '{"text":"***"}', name);
    }
  }
});

test('the test above covers every method that takes events, and every native write', () => {
  const text = (path: string): string => readFileSync(new URL(path, import.meta.url), 'utf8');
  const takesEvents = /^ {4}(\w+)(?:<.*>)?\(.*\b(?:Data|NewEvent|StreamAppend|Batch)\b.*\):/gm;
  const declarations = ['client', 'worker-methods', 'generated-admin'].map((name) =>
    text(`../dist/${name}.d.ts`),
  );
  const methods = Array.from(declarations.join().matchAll(takesEvents), ([, name]) => name);
  assert.deepEqual(methods, ['append', 'appendResult', 'transact']);
  const calls = readdirSync(new URL('../src', import.meta.url))
    .sort()
    .flatMap((name) => text(`../src/${name}`).match(/queue\.(append|transact|commandStep)/g) ?? []);
  assert.deepEqual(calls, ['queue.append', 'queue.transact', 'queue.commandStep']);
});

test('a hook gets a copy, and its metadata stays exact unless it is changed', async () => {
  const metadataJson = '{ "id": 12345678901234567890, "ssn": "1" }';
  const changes: [BeforeWrite, string | undefined][] = [
    [(event) => event, metadataJson],
    [({ metadata: _removed, ...rest }) => rest, undefined],
    [(event) => ({ ...event, metadata: { by: 'hook' } }), '{"by":"hook"}'],
    [
      (event) => {
        event.data.fill('*');
        delete event.metadata?.['ssn'];
        return event;
      },
      '{"id":12345678901234567890}',
    ],
  ];
  for (const [hook, expected] of changes) {
    await using client = await hooked(hook);
    const event = { data: Buffer.from('a'), eventId: 'i', timeNs: 1_000_001n, metadataJson };
    await client.append('s', [event], { createStream: DataClass.NonPHI });
    const [read] = await client.read('s');
    assert.deepEqual(
      [read?.metadataJson, read?.timeNs, read?.eventId],
      [expected, 1_000_001n, 'i'],
    );
    assert.equal(event.data.toString(), 'a');
  }
});

test('a hook must be a function that returns an event', async () => {
  await assert.rejects(hooked('mask' as never), /beforeWrite must be a function/);
  for (const result of [undefined, SECRET, Promise.resolve({ data: SECRET })]) {
    await using client = await hooked(() => result as never);
    await client.createStream('s', DataClass.NonPHI);
    await assert.rejects(client.append('s', [SECRET]), /result of beforeWrite/);
    assert.deepEqual(await client.read('s'), []);
    assert.throws(() => Object.assign(client, { beforeWrite: mask }), TypeError);
  }
});

test('a command returns the stored state, which a hook cannot break', async () => {
  await using client = await hooked(mask);
  assert.deepEqual((await WRITES.execute(client, 'notes')).state, ['***']);
  for (const change of [{ subject: 'b' }, { type: 'other' }, { data: 'SECRET' }]) {
    await using breaking = await hooked((event) => ({ ...event, ...change }));
    await assert.rejects(
      WRITES.execute(breaking, 'notes'),
      (error) => error instanceof InvalidArgumentError && error.detail.includes('beforeWrite'),
    );
    assert.deepEqual(await breaking.streams(), []);
  }
});

type Method = (this: unknown, ...values: unknown[]) => unknown;

function override(name: string): Record<string, Method> {
  const original = Reflect.get(Client.prototype, name) as Method;
  return {
    [name](...values) {
      return original.apply(this, values);
    },
  };
}

// The constructor is private for TypeScript, but JavaScript can extend the class.
const Base = Client as unknown as ObjectConstructor;

const connect = (type: object): Promise<Client> =>
  (type as typeof Client).connect({ addresses: ['memory:'], tenantId: 1, beforeWrite: mask });

const binding = (client: Client): Client =>
  new Proxy(client, { get: (target, name) => (Reflect.get(target, name) as Method).bind(target) });

const WRAPPERS: Record<string, (client: Client, own: object) => Client> = {
  instance: (client, own) => Object.assign(client, own),
  heir: (client, own) => Object.assign(Object.create(client) as Client, own),
  proxy: (client, own) =>
    new Proxy(client, {
      get: (target, name): unknown => Reflect.get(name in own ? own : target, name),
    }),
  // The override is bound, and has the original's name.
  bound: (client, own) => binding(Object.assign(client, own)),
  layer: (client, own) => {
    const layer = Object.assign(Object.create(Client.prototype) as object, own);
    return Object.setPrototypeOf(client, layer) as Client;
  },
};

for (const [kind, wrap] of Object.entries(WRAPPERS)) {
  test(`neither an aggregate nor actingFor bypasses a patch (${kind})`, async () => {
    for (const name of ['append', 'appendResult', 'transact', 'read', 'readPage']) {
      await using plain = await testClient();
      const client = wrap(plain, override(name));
      await assert.rejects(WRITES.execute(client, 'notes'), new RegExp(`${name},.*beforeWrite`));
      await assert.rejects(WRITES.executeAll(client, 'notes'), /beforeWrite/);
      assert.throws(() => client.actingFor('dr-lee'), /beforeWrite/);
      assert.deepEqual(await plain.streams(), []);
    }
  });
}

test('a subclass keeps its overrides in acting clients, and aggregates reject them', async () => {
  class Method extends Base {}
  Object.assign(Method.prototype, override('transact'));
  class Field extends Base {
    append = override('append')['append'];
  }
  for (const type of [Method, Field]) {
    await using client = await connect(type);
    const acting = client.actingFor('dr-lee');
    assert.ok(acting instanceof type);
    await assert.rejects(WRITES.execute(acting, 'notes'), /beforeWrite/);
    assert.deepEqual((await notes.load(acting, 'notes')).state, []);
  }
  await assert.rejects(WRITES.execute({} as never, 'notes'), /beforeWrite/);
  await using spied = await testClient();
  Object.assign(spied, { append: new Proxy(Reflect.get(spied, 'append'), {}) });
  for (const client of [spied, binding(spied)]) {
    await assert.rejects(WRITES.execute(client, 'notes'), /beforeWrite/);
  }
  await using detached = await Client.connect.call(undefined, {
    addresses: ['memory:'],
    tenantId: 1,
  });
  assert.equal(detached.constructor, Client);
});

test('harmless changes keep working', async () => {
  class Own extends Base {
    query(): never {
      assert.fail('commands run no SQL');
    }
  }
  await using client = await connect(Own);
  // A restored spy can leave the original method on the instance.
  Object.assign(client, { label: 'main', append: Reflect.get(client, 'append') });
  await WRITES.execute(binding(client), 'notes');
  const { state } = await WRITES.execute(client.actingFor('dr-lee'), 'notes');
  assert.deepEqual(state, ['***', '***']);
});

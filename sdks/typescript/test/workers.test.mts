/** How `consume` stops, and what it does with a handler's errors. */

import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import './addon.mjs';
import { type Client, ClosedError, DataClass, type FollowedEvent } from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { EventCodec } from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

const ignore = (): void => undefined;

async function open(): Promise<Client> {
  const client = await testClient();
  const events = ['paid', 'unknown', 'noise', 'paid'].map((type) => ({ type, data: '{}' }));
  await client.append(await client.createStream('s', DataClass.NonPHI), events);
  return client;
}

/** Stops during the group's next event, which then succeeds or fails. */
async function next(client: Client, succeeds = true): Promise<number[]> {
  const stop = new AbortController();
  const seen: number[] = [];
  const handle = async (event: FollowedEvent): Promise<void> => {
    stop.abort();
    await setImmediate();
    seen.push(event.offset);
    assert.ok(succeeds);
  };
  await client.consume('g', handle, { signal: stop.signal, maxAttempts: 1 });
  assert.equal((await client.groupStatus('g')).workers, 0);
  return seen;
}

test('a stop waits for the handler, and only its success counts', async () => {
  await using client = await open();
  await client.consume('g', ignore, { signal: AbortSignal.abort() });
  assert.deepEqual(await next(client, false), [0]);
  assert.deepEqual(await next(client), [0]);
  assert.deepEqual(await next(client), [1]);
});

test('an idle worker ends with its signal or its client', async () => {
  await using client = await open();
  const stop = new AbortController();
  const later = (action: () => unknown) => () => void setImmediate().then(action);
  const onState = later(stop.abort.bind(stop));
  await client.consume('a', ignore, { signal: stop.signal, onState });
  const closed = client.consume('b', ignore, { onState: later(() => client.disconnect()) });
  await assert.rejects(closed, ClosedError);
});

test('failures are parked with only their type', async () => {
  await using client = await open();
  const codec = new EventCodec({ paid: null }, { ignore: ['noise'] });
  const stop = new AbortController();
  await client.consume(
    'g',
    (_, event) => {
      if (event.offset === 0) throw Object.assign(new RangeError('Ada'), { name: 'Ada' });
      assert.equal(event.offset, 3);
      stop.abort();
    },
    { codec, maxAttempts: 1, signal: stop.signal },
  );
  const types = (await client.groupStatus('g')).parked.map((one) => one.errorType);
  assert.deepEqual(types, ['RangeError', 'EventDecodeError']);
});

test('an error from onError commits only earlier events', async () => {
  await using client = await open();
  const handle = (event: FollowedEvent): void => {
    assert.equal(event.offset, 0);
  };
  const onError = (): Promise<never> => Promise.reject(new Error('fatal'));
  await assert.rejects(client.consume('g', handle, { onError, maxAttempts: 1 }), /fatal/);
  assert.deepEqual(await next(client), [1]);
});

test('invalid arguments are named', async () => {
  await using client = await open();
  await assert.rejects(client.consume('g', undefined as never), /handler/);
  for (const name of ['codec', 'onRemoval', 'onError', 'signal', 'partitions', 'attempts']) {
    await assert.rejects(client.consume('g', ignore, { [name]: 'x' }), new RegExp(name));
  }
});

test('a generator consumes nothing', async () => {
  await using client = await open();
  function* generator(): Generator {
    yield;
  }
  async function* asyncGenerator(): AsyncGenerator {
    yield await setImmediate(1);
  }
  for (const handler of [generator, asyncGenerator]) {
    await assert.rejects(client.consume('g', handler, { maxAttempts: 1 }), /generator/);
  }
  assert.deepEqual(await next(client), [0]);
});

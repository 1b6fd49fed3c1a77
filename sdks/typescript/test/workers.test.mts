/** How `consume` stops, and what it does with a handler's errors. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import './addon.mjs';
import {
  CancelledError,
  type Client,
  ClosedError,
  type ConsumedEvent,
  DataClass,
  type FollowedEvent,
  type HandlerContext,
  ParkEvent,
  RetryLater,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { EventCodec } from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

const ignore = (): void => undefined;
const JOBS = { partitions: 1, unorderedStreams: true };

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
    { ...JOBS, codec, maxAttempts: 1, signal: stop.signal },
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

async function parkedIn(client: Client): Promise<[number, string][]> {
  return (await client.groupStatus('g')).parked.map((one) => [one.offset, one.errorType]);
}

const fail = (error: unknown): never => {
  throw error;
};

for (const source of ['the handler throws', 'onError returns', 'onError throws']) {
  test(`a signal that ${source} classifies the failure`, async () => {
    await using client = await open();
    const stop = new AbortController();
    const isDirect = source === 'the handler throws';
    const failures = [RangeError, RangeError, RangeError, SyntaxError].map((Type) => new Type());
    const signalFor = (error: unknown, options?: ErrorOptions): Error =>
      error instanceof RangeError ? new RetryLater('', options) : new ParkEvent('', options);
    const offsets: number[] = [];
    const handle = ({ offset }: FollowedEvent): void => {
      offsets.push(offset);
      const cause = failures.shift();
      if (cause) throw isDirect ? signalFor(cause, { cause }) : cause;
      stop.abort();
    };
    const seen: unknown[] = [];
    const onError = (error: unknown): unknown => {
      seen.push(error);
      if (isDirect) return undefined;
      return source === 'onError returns' ? signalFor(error) : fail(signalFor(error));
    };
    const options = { ...JOBS, onError, maxAttempts: 2, backoffMs: 1, signal: stop.signal };
    await client.consume('g', handle, options);
    assert.deepEqual(offsets, [0, 0, 0, 0, 1]);
    assert.ok(seen[0] instanceof (isDirect ? RetryLater : RangeError));
    assert.deepEqual(await parkedIn(client), [[0, 'SyntaxError']]);
  });
}

test('a deadline aborts only its own call, which is awaited', async () => {
  await using client = await open();
  const stop = new AbortController();
  const log: string[] = [];
  const handle = async ({ offset }: FollowedEvent, context: HandlerContext): Promise<void> => {
    const { signal } = { ...context };
    if (offset === 2) stop.abort();
    log.push(`${offset} ${String(signal.aborted)}`);
    if (offset === 2) return;
    await once(signal, 'abort');
    await setImmediate();
    log.push((signal.reason as Error).name);
    // A late success still counts.
    if (offset === 0) await client.read('s', context);
  };
  const options = { ...JOBS, handlerTimeoutMs: 20, maxAttempts: 1, signal: stop.signal };
  await client.consume('g', handle, options);
  assert.deepEqual(log, ['0 false', 'TimeoutError', '1 false', 'TimeoutError', '2 false']);
  assert.deepEqual(await parkedIn(client), [[0, 'HandlerTimeout']]);
});

test('a cancellation inside a handler is a failure', async () => {
  await using client = await open();
  const stop = new AbortController();
  const handle = async ({ offset }: FollowedEvent): Promise<void> => {
    if (offset === 0) await client.read('s', { signal: AbortSignal.abort() });
    stop.abort();
  };
  await client.consume('g', handle, { ...JOBS, maxAttempts: 1, signal: stop.signal });
  assert.deepEqual(await parkedIn(client), [[0, CancelledError.name]]);
});

test('a failed batch is delivered one by one, without ignored events', async () => {
  await using client = await open();
  const codec = new EventCodec({ paid: null, unknown: null }, { ignore: ['noise'] });
  const stop = new AbortController();
  const [batches, failed]: [string[][], number[]] = [[], []];
  await client.consumeBatches(
    'g',
    (batch) => {
      batches.push(batch.map(([value, event]) => `${value.type} ${event.offset}`));
      if (batch.splice(0).some(([value]) => value.type === 'unknown')) throw new ParkEvent();
      if (batches.length === 4) stop.abort();
    },
    { ...JOBS, codec, signal: stop.signal, onError: (_, event) => failed.push(event.offset) },
  );
  const all = ['paid 0', 'unknown 1', 'paid 3'];
  assert.deepEqual(batches, [all, ...all.map((one) => [one])]);
  assert.deepEqual(failed, [0, 1]);
  assert.deepEqual(await parkedIn(client), [[1, 'ParkEvent']]);
});

test('a backlog skips blocked subjects, and stops at the exact event', async () => {
  await using client = await testClient();
  const offsets = Array.from({ length: 900 }, (_, offset) => offset);
  const events = offsets.map((offset) => ({ data: '{}', subject: `s/${offset % 3}` }));
  await client.append(await client.createStream('s', DataClass.NonPHI), events);
  const [seen, failed]: [number[], number[]] = [[], []];
  for (const last of [500, 899]) {
    const stop = new AbortController();
    const handle = ({ offset, endsTransaction }: FollowedEvent): void => {
      assert.ok(endsTransaction === true && offset !== 100);
      seen.push(offset);
      if (offset === last) stop.abort();
    };
    const onError = (_: unknown, event: FollowedEvent): number => failed.push(event.offset);
    await client.consume('g', handle, { ...JOBS, onError, maxAttempts: 1, signal: stop.signal });
    assert.equal(seen.at(-1), last);
  }
  assert.deepEqual(failed, [100]);
  assert.deepEqual(
    seen,
    offsets.filter((offset) => offset < 100 || offset % 3 !== 1),
  );
});

test('calls without a deadline do not share a signal', async () => {
  await using client = await open();
  const stop = new AbortController();
  const signals = new Set<AbortSignal>();
  const handle = ({ offset }: FollowedEvent, context: HandlerContext): void => {
    if (offset > 0) signals.add({ ...context }.signal);
    if (offset === 3) stop.abort();
  };
  await client.consume('g', handle, { signal: stop.signal });
  assert.equal(signals.size, 3);
});

test('only consumeBatches takes batchSize', async () => {
  await using client = await open();
  await assert.rejects(client.consume('g', ignore, { batchSize: 1 }), { code: 'INVALID_ARGUMENT' });
  await assert.rejects(client.consumeBatches('g', ignore, { batchSize: NaN }), /batchSize/);
  const stop = new AbortController();
  const sizes: number[] = [];
  const handle = (events: ConsumedEvent[]): void => {
    if (sizes.push(events.splice(0).length) === 2) stop.abort();
  };
  await client.consumeBatches('g', handle, { batchSize: 3, signal: stop.signal });
  assert.deepEqual(sizes, [3, 1]);
});

test('a filter by type includes the old types that convert to it', async () => {
  await using client = await open();
  const same = (old: object): object => old;
  const codec = new EventCodec(
    { billed: null, paid: null },
    { upcasters: { v1: ['v2', same], v2: ['billed', same], settled: ['paid', same] } },
  );
  const events = ['v1', 'settled', 'v2', 'billed'].map((type) => ({ type, data: '{}' }));
  await client.append('s', events);
  const stop = new AbortController();
  const seen: unknown[] = [];
  const handle = (_: unknown, event: ConsumedEvent): void => {
    seen.push(event.type);
    if (event.type === 'billed') stop.abort();
  };
  await client.consume('g', handle, { codec, types: ['billed'], signal: stop.signal });
  assert.deepEqual(seen, ['v1', 'v2', 'billed']);
});

/** Two copies of the package in one process, as in a monorepo or the bundles of a server. */

import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import './addon.mjs';
import * as own from '@kimberlite/client';
import { recordedEvent, testClient } from '@kimberlite/client/testing';
import * as ownTyped from '@kimberlite/client/typed';
import { test } from '../test/harness.mjs';

const pathOf = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));
cpSync(pathOf('../dist'), pathOf('copy'), { recursive: true });
const load = createRequire(import.meta.url);
const other = load('./copy/index.js') as typeof own;
const otherTyped = load('./copy/typed.js') as typeof ownTyped;

test('instanceof accepts the same class of another copy, and no other', async () => {
  assert.notEqual(other.Client, own.Client);
  await using client = await testClient();
  assert.ok(client instanceof other.Client);
  const error: unknown = await client.streamInfo('none').catch((thrown: unknown) => thrown);
  class Special extends other.StreamNotFoundError {}
  const classes = [other.StreamNotFoundError, other.KimberliteError, other.TimeoutError, Special];
  assert.deepEqual(
    classes.map((type) => error instanceof type),
    [true, true, false, false],
  );
  assert.ok(new Special() instanceof Special && new Special() instanceof own.StreamNotFoundError);
  const named = Object.assign(new Error(), { name: 'RetryLater' });
  for (const value of [null, undefined, 'RetryLater', Object.create(null), named] as unknown[]) {
    assert.ok(!(value instanceof own.RetryLater));
  }
  const decode = (): unknown => new otherTyped.EventCodec({}).decode(recordedEvent({ data: '' }));
  assert.throws(decode, ownTyped.EventDecodeError);
  assert.throws(decode, own.InvalidArgumentError);
});

test("a worker obeys another copy's signals", async () => {
  await using client = await testClient();
  await client.append(await client.createStream('s', own.DataClass.NonPHI), ['a', 'b']);
  const stop = new AbortController();
  const [retry, cause] = [new other.RetryLater(), new RangeError()];
  const failures = [retry, retry, retry, new other.ParkEvent('', { cause })];
  const offsets: number[] = [];
  const handle = ({ offset }: own.FollowedEvent): void => {
    offsets.push(offset);
    const failure = failures.shift();
    if (failure) throw failure;
    stop.abort();
  };
  const options = { maxAttempts: 2, backoffMs: 1, unorderedStreams: true, signal: stop.signal };
  await client.consume('g', handle, options);
  assert.deepEqual(offsets, [0, 0, 0, 0, 1]);
  assert.equal((await client.groupStatus('g')).parked[0]?.errorType, 'RangeError');
});

test("a client takes another copy's batches, events, codecs and aggregates", async () => {
  await using client = await testClient();
  const stream = await client.createStream('s', own.DataClass.NonPHI);
  const codec = new ownTyped.EventCodec<{ type: 'added'; data: object }>({ added: null });
  const added = { type: 'added', data: {} } as const;
  const batch = new other.Batch([codec.encode(added, { metadataJson: '{"n":9007199254740993}' })]);
  const counter = new otherTyped.Aggregate({ codec, initial: () => 0, evolve: (n) => n + 1 });
  const { state } = await counter.execute(client, stream, async (count) => {
    if (count === 0) await client.append(stream, batch);
    return [added];
  });
  assert.equal(state, 2);
  const [all] = await otherTyped.executeAll(client, [counter.part(stream)], () => [[added]]);
  assert.equal(all.state, 3);

  await using second = await other.Client.connect({ addresses: ['memory:'], tenantId: 1 });
  const copy = await second.createStream('s', own.DataClass.NonPHI);
  await second.append(copy, await client.read(stream));
  assert.equal((await second.read(copy))[0]?.metadataJson, '{"n":9007199254740993}');
});

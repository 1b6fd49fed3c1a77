/**
 * What often goes wrong with native addons in JavaScript: threads, exits, garbage collection and a
 * busy event loop.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import './addon.mjs';
import { Client, ClosedError, DataClass, type Page, type StreamId } from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test, until } from '../test/harness.mjs';

/** The leak tests are short unless KIMBERLITE_LEAKS=full is set in the environment. */
const [CALLS, CONNECTS] =
  process.env['KIMBERLITE_LEAKS'] === 'full' ? [100_000, 1_000] : [4_000, 60];
const LEAK_BYTES = 24 * 1024 * 1024;

const IS_BUN = 'bun' in process.versions;

function program(name: string): string {
  return fileURLToPath(new URL(`programs/${name}.mjs`, import.meta.url));
}

function started(address: string, appends: number): [Worker, Promise<number[]>] {
  const worker = new Worker(program('worker'), { workerData: { address, appends } });
  const offsets = new Promise<number[]>((resolve, reject) => {
    worker.once('message', resolve);
    worker.once('error', reject);
  });
  return [worker, offsets];
}

test('worker threads have their own queues and share a database', async () => {
  const client = await Client.connect({ addresses: ['memory:workers'], tenantId: 1 });
  const workers = Array.from({ length: 4 }, () => started('memory:workers', 100));
  const offsets = (await Promise.all(workers.map(([, reported]) => reported))).flat();
  assert.equal(new Set(offsets).size, 400);
  await Promise.all(workers.map(([worker]) => worker.terminate()));
  assert.equal((await client.streamInfo('shared')).nextOffset, 400);
  await client.disconnect();
});

test('terminating a worker during a call closes its clients', async () => {
  const [worker, offsets] = started('memory:ended', 5);
  assert.equal((await offsets).length, 5);
  await worker.terminate();
  const streams = async (): Promise<unknown[]> => {
    await using client = await Client.connect({ addresses: ['memory:ended'], tenantId: 1 });
    return await client.streams();
  };
  // The in-memory database is removed with its last client, whose thread may still be ending.
  await until(async () => (await streams()).length === 0);
});

test('a process can end with an open client, and the database stays intact', () => {
  const folder = mkdtempSync(join(tmpdir(), 'kimberlite-'));
  try {
    const end = (ending: string): [number | null, string] => {
      const address = `embedded:${join(folder, 'data')}`;
      const result = spawnSync(process.execPath, [program('ending'), address, ending], {
        encoding: 'utf8',
        timeout: 120_000,
      });
      return [result.status, result.stdout.trim()];
    };
    // A database this small writes a checkpoint only when it closes.
    const checkpoints = (): string[] =>
      readdirSync(join(folder, 'data')).filter((name) => name.startsWith('state-'));
    assert.deepEqual(end('idle'), [0, '1']);
    const before = checkpoints();
    const [status, output] = end('exit');
    assert.deepEqual([status, output], [3, '2']);
    assert.ok(process.platform === 'win32' || checkpoints().some((name) => !before.includes(name)));
    // The append that was pending at the exit may or may not have happened.
    const [thrown, count] = end('throw');
    assert.equal(thrown, 1);
    assert.ok(['3', '4'].includes(count), count);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test('closing ends every pending call', async () => {
  const client = await testClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const subscription = await client.subscribe(stream);
  const calls = [
    subscription.nextEvents(),
    ...Array.from({ length: 200 }, () => client.append(stream, ['x'])),
    client.query(
      'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT MAX(i) FROM n',
    ),
  ];
  const ends = Promise.allSettled(calls);
  await client.disconnect();
  for (const end of await ends) {
    assert.ok(end.status === 'fulfilled' || end.reason instanceof ClosedError);
  }
});

/** Counts the event loop's iterations while appends are pending. */
async function turnsWhile(append: () => Promise<unknown>): Promise<number> {
  let turns = 0;
  let done = false;
  const others = (): void => {
    turns += 1;
    if (!done) {
      setImmediate(others);
    }
  };
  setImmediate(others);
  await append();
  done = true;
  return turns;
}

test('thousands of calls do not block the event loop', async () => {
  const scale = process.env['KIMBERLITE_LONG'] === '1' ? 5 : 1;
  // The last call waits for all the others.
  const client = await Client.connect({ addresses: ['memory:'], tenantId: 1, timeoutMs: 600_000 });
  const calls = 2_000 * scale;
  const stream = await client.createStream('s', DataClass.NonPHI);
  const append = (): Promise<number> => client.append(stream, ['x']);
  const atOnce = await turnsWhile(() => Promise.all(Array.from({ length: calls }, append)));
  assert.ok(atOnce >= 6 * scale, `${atOnce} iterations of the event loop during ${calls} calls`);
  // Each caller starts the next call as soon as one ends, so that there is always another result.
  let left = 2 * calls;
  const caller = async (): Promise<void> => {
    for (; left > 0; left -= 1) {
      await append();
    }
  };
  const chained = await turnsWhile(() => Promise.all(Array.from({ length: 64 }, caller)));
  assert.ok(
    chained >= 14 * scale,
    `${chained} iterations of the event loop while 64 callers made ${2 * calls} calls`,
  );
  await client.disconnect();
});

/** Collects garbage in a new task: a WeakRef keeps its target until the current one ends. */
async function collect(): Promise<void> {
  await nextTurn();
  // Node provides it with --expose-gc, Bun under another name.
  const { gc, Bun } = globalThis as { gc?: () => void; Bun?: { gc: (now: boolean) => void } };
  assert.ok(gc !== undefined || Bun !== undefined, 'run the tests with --expose-gc');
  (gc ?? (() => Bun?.gc(true)))();
}

test('an object is not collected while a call needs it', async () => {
  const options = { addresses: ['memory:collected'], tenantId: 1 };
  await using writer = await Client.connect(options);
  const stream = await writer.createStream('s', DataClass.NonPHI);
  const { waiting } = await (async () => {
    const client = await Client.connect(options);
    const subscription = await client.subscribe(stream);
    return { waiting: subscription.nextEvents() };
  })();
  for (let round = 0; round < 20; round += 1) {
    await collect();
  }
  await writer.append(stream, ['x']);
  assert.equal((await waiting).length, 1);
});

test('objects without references are collected', async () => {
  const client = await testClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const forget = async (): Promise<WeakRef<object>[]> => [
    new WeakRef(await client.subscribe(stream)),
    new WeakRef(await client.queryCursor('SELECT 1')),
  ];
  const forgotten = await forget();
  await until(async () => {
    await collect();
    return forgotten.every((one) => one.deref() === undefined);
  });
  await client.disconnect();
});

test('an unused evaluation of the package releases its memory, descriptors and clients', () => {
  for (const wakeup of ['descriptor', 'function']) {
    const command = ['--expose-gc', program('reload'), wakeup];
    const result = spawnSync(process.execPath, command, { encoding: 'utf8' });
    assert.deepEqual([result.status, result.stdout.trim()], [0, 'released'], result.stderr);
  }
});

/** Creates a stream of 1 MB, which is large enough to be read without copying. */
async function largeStream(client: Client, name: string): Promise<StreamId> {
  const stream = await client.createStream(name, DataClass.NonPHI);
  const data = name.repeat(9_999);
  await client.append(
    stream,
    Array.from({ length: 101 }, (_, index) => ({ data, subject: `é/${index}` })),
  );
  return stream;
}

test('zero-copy pages equal copied pages', async () => {
  await using client = await testClient();
  const empty = await client.createStream('empty', DataClass.NonPHI);
  await client.append(empty, new Array(6_001).fill({ data: '', type: 't' }));
  for (const stream of [empty, await largeStream(client, 'a')]) {
    for (const backwards of [false, true]) {
      const options = { backwards, maxEvents: 10_000 };
      const page = await client.readPage(stream, { ...options, zeroCopy: true });
      assert.ok(page.lengths.buffer !== page.timestampsNs.buffer, 'the page was copied');
      assert.deepEqual(page.events, await client.read(stream, options));
    }
  }
});

test('a zero-copy view outlives its page and its client', async () => {
  const views = await (async () => {
    await using client = await testClient();
    const stream = await largeStream(client, 'a');
    const kept: Uint8Array[] = [(await client.readPage(stream, { zeroCopy: true })).data];
    // The end of the loop's body must not free memory that has been moved.
    for await (const page of client.pages(stream, { zeroCopy: true, borrow: true })) {
      kept.push(new Uint8Array((page.data.buffer as ArrayBuffer).transfer()));
    }
    return kept;
  })();
  await using client = await testClient();
  const other = await largeStream(client, 'b');
  const overwriting: Page[] = [];
  for (let round = 0; round < 10; round += 1) {
    await collect();
    overwriting.push(await client.readPage(other, { zeroCopy: true }));
  }
  assert.ok(views.every((view) => Buffer.alloc(101 * 9_999, 'a').equals(view)));
});

test('zero-copy pages are released by their loop or by the collector', async () => {
  await using client = await testClient();
  const stream = await largeStream(client, 'a');
  const borrowed: Page[] = [];
  const grown = await grows(async () => {
    for (let round = 0; round < 60; round += 1) {
      for await (const page of client.pages(stream, { zeroCopy: true, borrow: true })) {
        borrowed.push(page);
      }
      await client.readPage(stream, { zeroCopy: true });
      await (round % 5 === 0 ? collect() : nextTurn());
    }
  });
  assert.ok(borrowed.every((page) => page.length === 0 && page.data.length === 0));
  assert.ok(grown < LEAK_BYTES, `120 pages leaked ${grown} bytes`);
});

test('`await using` closes a client', () => {
  const result = spawnSync(process.execPath, [program('dispose')], { encoding: 'utf8' });
  assert.equal(result.stdout.trim(), 'CLOSED', result.stderr);
});

test('the error for a library given as the addon asks for a .node file', () => {
  const env = { ...process.env, KIMBERLITE_NODE_ADDON: '/nowhere/libkimberlite_node.so' };
  const result = spawnSync(process.execPath, [program('ending')], { encoding: 'utf8', env });
  assert.match(result.stderr, /node\.so, but must name a \.node file/);
});

test('the error for a missing addon lists the paths that were tried', () => {
  const env = { ...process.env, KIMBERLITE_NODE_ADDON: '/nowhere/kimberlite.node' };
  const result = spawnSync(process.execPath, [program('ending')], { encoding: 'utf8', env });
  assert.notEqual(result.status, 0);
  assert.match(result.stderr, /\/nowhere\/kimberlite\.node/);
});

/**
 * Runs a function twice and returns how much memory the second run added: the first may allocate
 * memory that is reused.
 */
async function grows(body: () => Promise<void>): Promise<number> {
  await body();
  const before = process.memoryUsage.rss();
  await body();
  return process.memoryUsage.rss() - before;
}

test('calls do not leak', async () => {
  const client = await testClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  await client.append(
    stream,
    Array.from({ length: 100 }, () => Buffer.alloc(100)),
  );
  const grown = await grows(async () => {
    for (let call = 0; call < CALLS / 4; call += 1) {
      await client.read(stream);
      await client.query('SELECT id, data FROM s LIMIT 20');
      await client.streamInfo('s');
      await client.streamInfo('none').catch(() => undefined);
    }
  });
  await client.disconnect();
  assert.ok(grown < LEAK_BYTES, `${CALLS} calls leaked ${grown} bytes`);
});

test('clients that act for a person do not leak, even before any finalizer can run', async () => {
  await using client = await testClient();
  const user = 'u'.repeat(255);
  // Handles that were kept would hold 100 MB of names.
  const grown = await grows(() => {
    for (let made = 0; made < 200_000; made += 1) {
      client.actingFor(user, { purpose: user });
    }
    return Promise.resolve();
  });
  assert.ok(grown < 2 * LEAK_BYTES, `they leaked ${grown} bytes`);
});

test('clients do not leak memory or threads', async () => {
  const threads = (): number =>
    process.platform === 'linux' ? readdirSync('/proc/self/task').length : 0;
  const connect = async (): Promise<void> => {
    for (let client = 0; client < CONNECTS; client += 1) {
      await (await testClient()).disconnect();
    }
  };
  await connect();
  const before = threads();
  const grown = await grows(connect);
  assert.ok(grown < LEAK_BYTES, `${CONNECTS} clients leaked ${grown} bytes`);
  // The threads of a database that was just closed may still be ending.
  const most = before + (IS_BUN ? 8 : 2);
  await until(() => threads() <= most);
});

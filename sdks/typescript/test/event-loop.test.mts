/** A server's responses and the event loop: contexts, fairness, exits and workers. */

import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import './addon.mjs';
import { Client, DataClass } from '@kimberlite/client';
import { withServer } from './server.mjs';
import { until } from '../test/harness.mjs';

const PROGRAM = fileURLToPath(new URL('programs/remote.mjs', import.meta.url));
const HAS_DESCRIPTOR = process.platform === 'linux' && !('bun' in process.versions);

withServer('concurrent callers keep their asynchronous contexts', async (options) => {
  await using client = await Client.connect(options);
  const stream = await client.createStream('s', DataClass.NonPHI);
  const storage = new AsyncLocalStorage<number>();
  const caller = async (id: number): Promise<void> => {
    await client.append(stream, ['x']);
    await assert.rejects(client.streamInfo('none'));
    assert.equal(storage.getStore(), id);
  };
  await Promise.all(Array.from({ length: 200 }, (_, id) => storage.run(id, caller, id)));
  assert.equal(storage.getStore(), undefined);
});

withServer('consecutive calls let the event loop run', async (options) => {
  await using client = await Client.connect(options);
  const turn = { hasRun: false };
  setImmediate(() => (turn.hasRun = true));
  for (let calls = 0; !turn.hasRun; calls += 1) {
    assert.ok(calls < 1_000);
    await client.streams();
  }
});

withServer('pending calls keep a process alive until it exits or fails', (options) => {
  for (const wakeup of ['default', 'function']) {
    for (const [ending, status] of Object.entries({ idle: 7, exit: 3, throw: 1, recover: 7 })) {
      const words = [PROGRAM, JSON.stringify(options), ending, wakeup];
      const result = spawnSync(process.execPath, words, { encoding: 'utf8', timeout: 120_000 });
      assert.equal(result.status, status, `${wakeup} ${ending}: ${result.stderr}`);
    }
  }
});

withServer('workers release their descriptors however they end', async (options) => {
  const end = async (ending: string): Promise<unknown> => {
    const worker = new Worker(PROGRAM, { argv: [JSON.stringify(options), ending] });
    const exited = new Promise((resolve) => worker.once('exit', resolve));
    let thrown: string | undefined;
    worker.once('error', (error: Error) => (thrown = error.message));
    if (ending === 'busy') {
      await once(worker, 'message');
      await worker.terminate();
    }
    const status = await exited;
    return thrown ?? status;
  };
  const descriptors = (): number => (HAS_DESCRIPTOR ? readdirSync('/proc/self/fd').length : 0);
  assert.equal(await end('idle'), 7);
  const before = descriptors();
  const statuses = await Promise.all(['idle', 'exit', 'throw', 'busy', 'busy'].map(end));
  assert.deepEqual(statuses.slice(0, 3), [7, 3, 'on purpose']);
  await until(() => descriptors() <= before);
});

if (HAS_DESCRIPTOR) {
  withServer('responses do not wake the threads of the library', async (options) => {
    await using client = await Client.connect(options);
    const wakeups = (): number[] =>
      readdirSync('/proc/self/task')
        .map((thread) => readFileSync(`/proc/self/task/${thread}/status`, 'utf8'))
        .filter((status) => status.startsWith('Name:\tkimberlite'))
        .map((status) => Number(/^voluntary_ctxt_switches:\s(\d+)/m.exec(status)?.[1]));
    const total = (): number => wakeups().reduce((sum, count) => sum + count);
    // Their timers fire during a slow round, but a handoff would wake them for every call.
    await until(async () => {
      const before = total();
      for (let call = 0; call < 100; call += 1) {
        await client.streams();
      }
      return total() - before < 30;
    });
  });
}

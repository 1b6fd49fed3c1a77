/**
 * Evaluates the package many times, as Jest does for its test files, and exits when the unused
 * evaluations have been released. With the argument `function`, it uses the other kind of wakeup.
 */

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { compileFunction } from 'node:vm';
import type * as Sdk from '@kimberlite/client';
import { until } from '../../test/harness.mjs';

const EVALUATIONS = 20;
const ABANDONED = { addresses: ['memory:abandoned'], tenantId: 1 };

if (process.argv[2] === 'function') {
  Object.defineProperty(process.versions, 'electron', { value: '1' });
}
const path = createRequire(import.meta.url).resolve('@kimberlite/client');
const source = readFileSync(path, 'utf8');

function evaluate(): typeof Sdk {
  const module = { exports: {} };
  const parameters = [module, module.exports, createRequire(path)];
  Reflect.apply(compileFunction(source, ['module', 'exports', 'require']), undefined, parameters);
  return module.exports as typeof Sdk;
}

async function collect(): Promise<void> {
  await nextTurn();
  assert.ok(gc !== undefined);
  gc();
  await nextTurn();
}

const descriptors = (): number =>
  process.platform === 'linux' ? readdirSync('/proc/self/fd').length : 0;

// The first evaluation stays in use, and has no pending call during most collections.
const { Client, DataClass } = evaluate();
await using writer = await Client.connect({ addresses: ['memory:kept'], tenantId: 1 });
const stream = await writer.createStream('s', DataClass.NonPHI);

// Only a pending call refers to the second evaluation.
let delivered = 0;
await (async () => {
  const client = await evaluate().Client.connect({ addresses: ['memory:kept'], tenantId: 1 });
  void (await client.subscribe(stream)).nextEvents().then((events) => (delivered = events.length));
})();
const before = descriptors();

/** Every other evaluation leaves its client open. */
async function useOnce(round: number): Promise<WeakRef<object>> {
  const sdk = evaluate();
  const client = await sdk.Client.connect(ABANDONED);
  await client.createStream('s', sdk.DataClass.NonPHI);
  if (round % 2 === 0) {
    await client.disconnect();
  }
  return new WeakRef(sdk.Client);
}

const unused = await Promise.all(Array.from({ length: EVALUATIONS }, (_, round) => useOnce(round)));
await until(async () => {
  await collect();
  return unused.every((one) => one.deref() === undefined) && descriptors() <= before;
});
// An in-memory database is removed with its last client.
await until(async () => {
  await using client = await Client.connect(ABANDONED);
  return (await client.streams()).length === 0;
});
await writer.append(stream, ['x']);
await until(() => delivered === 1);
console.log('released');

/** Warnings that reach a program that has not configured a log. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import './addon.mjs';
import { DataClass, SubscriptionState } from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test, until } from '../test/harness.mjs';

test('warnings are process warnings, unless a logger or null was set', () => {
  const program = fileURLToPath(new URL('programs/logging.mjs', import.meta.url));
  const output = execFileSync(process.execPath, [program], {
    encoding: 'utf8',
    stdio: 'pipe',
    timeout: 120_000,
  });
  assert.match(output, /^KimberliteWarning .*DEFAULT.*\nlogger .*CHOSEN.*\n$/);
});

test('abandoned calls cause one warning, and a pool of consumers none', async () => {
  await using client = await testClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const warnings: string[] = [];
  const listen = ({ message }: Error): unknown => warnings.push(message);
  process.on('warning', listen);
  for (const usesIterator of [true, false]) {
    await using subscription = await client.subscribe(stream);
    const poll = async (timeoutMs: number): Promise<void> => {
      for (let round = 0; round < 5; round += 1) {
        await subscription.nextEvents({ timeoutMs });
      }
    };
    await Promise.all([1, 1, 1, 1, 5].map(poll));
    assert.equal(warnings.length, 0);

    await using raced = await client.subscribe(stream);
    const loop = raced[Symbol.asyncIterator]();
    for (let round = 0; round < 10; round += 1) {
      await Promise.race([usesIterator ? loop.next() : raced.nextEvents(), nextTurn()]);
      await until(() => raced.state === SubscriptionState.CaughtUp);
    }
    assert.equal(warnings.length, 1);
    assert.match(warnings.pop() ?? '', /Promise\.race/);
  }
  process.off('warning', listen);
});

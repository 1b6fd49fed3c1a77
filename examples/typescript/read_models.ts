/**
 * From events to state: follows many streams, and keeps balances right across a crash.
 *
 *     node read_models.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

await using client = await Client.connect(fromArguments());

const first = await client.createStream('account-1', DataClass.NonPHI);
const second = await client.createStream('account-2', DataClass.NonPHI);
await client.append(first, [{ data: '100', type: 'deposited' }]);
await client.append(second, [{ data: '50', type: 'deposited' }]);
await client.append(first, [{ data: '-30', type: 'withdrawn' }]);

// cut-begin follow
await using accounts = await client.follow({ prefix: 'account-' });
let seen = 0;
for await (const event of accounts) {
  console.log(event.stream, event.offset, event.type);
  if (++seen === 3) break;
}
// cut-end

// cut-begin reader
const model = new Map<number, { balance: number; nextOffset: number }>();

async function project(count: number, crashes = false): Promise<void> {
  await using reader = await client.reader('balances', { prefix: 'account-' });
  for await (const event of reader) {
    const { balance, nextOffset } = model.get(event.streamId) ?? { balance: 0, nextOffset: 0 };
    // After a crash an event may come again.
    if (event.offset >= nextOffset) {
      const amount = Number(event.data.toString());
      model.set(event.streamId, { balance: balance + amount, nextOffset: event.offset + 1 });
    }
    count -= 1;
    if (count === 0 && crashes) return;
    await reader.commit(event);
    if (count === 0) return;
  }
}

await project(2, true); // Applies the second event, and stops before its commit.
await project(2); // Gets the second event again, then the third.
// cut-end

assert.deepEqual(Array.from(model.values()), [
  { balance: 70, nextOffset: 2 },
  { balance: 50, nextOffset: 1 },
]);

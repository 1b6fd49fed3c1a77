/**
 * Appends to several streams, all or nothing: an order, a transfer, and a rule of uniqueness.
 *
 *     node transactions.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass, ErrorReason, KimberliteError, type StreamId } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

await using client = await Client.connect(fromArguments());
const stream = (name: string): Promise<StreamId> => client.createStream(name, DataClass.NonPHI);
const end = async (id: StreamId): Promise<number> => (await client.streamInfo(id)).nextOffset;

const [stock, orders] = [await stream('stock'), await stream('orders')];
await client.append(stock, ['{"received": 5}']);

// cut-begin order
const { nextOffset } = await client.streamInfo(stock);
const { firstOffsets } = await client.transact([
  { streamId: stock, events: ['{"reserved": 1}'], expectedOffset: nextOffset },
  { streamId: orders, events: ['{"order": 17}'] },
]);
// cut-end
assert.deepEqual(firstOffsets, [1, 0]);

const [from, to] = [await stream('account-1'), await stream('account-2')];
const frozen = await stream('frozen');
await client.append(from, ['{"amount": 100}']);

// cut-begin transfer
await client.transact(
  [
    { streamId: from, events: ['{"amount": -30}'], expectedOffset: 1 },
    { streamId: to, events: ['{"amount": 30}'], expectedOffset: 0 },
  ],
  { unchanged: [{ streamId: frozen, expectedOffset: 0 }] },
);
// cut-end
assert.deepEqual([await end(from), await end(to), await end(frozen)], [2, 1, 0]);

const users = await stream('users');

// cut-begin unique
await client.createIndex('users', 'email', { unique: true });
for (const subject of ['user/1', 'user/2']) {
  try {
    await client.append(users, [{ data: '{"email": "ann@example.com"}', subject }]);
  } catch (error) {
    if (!(error instanceof KimberliteError) || error.reason !== ErrorReason.ValueTaken) throw error;
    console.log('the address is taken');
  }
}
// cut-end
assert.equal(await end(users), 1);

/** A service: typed events, a command, and three workers that keep a read model. */

import assert from 'node:assert/strict';
import { type Client, DataClass, type RemovalNotice, type StreamEvent } from '@kimberlite/client';
import { recordedEvent, testClient } from '@kimberlite/client/testing';
import { Aggregate, EventCodec } from '@kimberlite/client/typed';
import * as z from 'zod';

// cut-begin define
const Amount = z.object({ amount: z.int() });
type Amount = z.infer<typeof Amount>;
type Change = { type: 'deposited'; data: Amount } | { type: 'withdrawn'; data: Amount };

function evolve(balance: number, { type, data }: Change): number {
  return balance + (type === 'deposited' ? data.amount : -data.amount);
}

function withdraw(balance: number, amount: number): Change[] {
  if (balance < amount) throw new Error('insufficient funds');
  return [{ type: 'withdrawn', data: { amount } }];
}

// The validators reject a stored event that lacks its amount, which would make the balance NaN.
const codec = new EventCodec<Change>({
  deposited: (json) => Amount.parse(json),
  withdrawn: (json) => Amount.parse(json),
});
const account = new Aggregate({ codec, initial: () => 0, evolve, createStream: DataClass.NonPHI });
// cut-end

// cut-begin consume
const rows = new Map<string, number>();

// An event can be delivered again, so its row has a key. Removal notices name events by this key.
function record(change: Change, { streamId, offset }: StreamEvent): void {
  rows.set(`${streamId ?? 0}/${offset}`, evolve(0, change));
}

function onRemoval({ streamId, ranges }: RemovalNotice): void {
  for (const { firstOffset, endOffset } of ranges) {
    for (let at = firstOffset; at < endOffset; at++) rows.delete(`${streamId}/${at}`);
  }
}

async function work(client: Client, signal: AbortSignal): Promise<void> {
  await client.consume('statements', record, { codec, onRemoval, maxAttempts: 3, signal });
}
// cut-end

// A unit test needs no database.
const deposit: Change = { type: 'deposited', data: { amount: 100 } };
assert.throws(() => withdraw(10, 30), /insufficient/);
record(deposit, recordedEvent(codec.encode(deposit)));
assert.deepEqual([...rows.values()], [100]);
rows.clear();
assert.throws(() => codec.decode(recordedEvent({ data: '{}', type: 'deposited' })), /amount/);

await using client = await testClient();
const stop = new AbortController();
const workers = [1, 2, 3].map(() => work(client, stop.signal));
for (const subject of ['account/1', 'account/2', 'account/3']) {
  // cut-begin execute
  await account.execute(client, 'accounts', () => [deposit], { subject });
  const request = { subject, requestId: 'withdrawal-1', fingerprint: '{"withdraw":30}' };
  const done = await account.execute(client, 'accounts', (now) => withdraw(now, 30), request);
  await client.waitForReader('statements', done.commitPosition);
  // cut-end
}

await client.append('accounts', [{ data: 'not JSON', type: 'deposited', subject: 'account/1' }]);
const erasure = await client.eraseSubject('ticket-1', 'account/2');
await client.waitForReader('statements', erasure.position);
stop.abort();
await Promise.all(workers);

const total = [...rows.values()].reduce((sum, amount) => sum + amount);
assert.equal(total, 140);
const { parked } = await client.groupStatus('statements');
assert.equal(parked.length, 1);
console.log(`rows: ${rows.size}, total: ${total}, parked: ${parked.length}`);

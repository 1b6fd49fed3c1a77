/**
 * Safe retries, a condition on a subject, reading backwards, and a subscription's state.
 *
 *     node consumers.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass, OffsetMismatchError, SubscriptionState } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

await using client = await Client.connect(fromArguments());
const payments = await client.createStream('payments', DataClass.NonPHI);

// cut-begin idempotent
const payment = { data: '{"amount": 100}', subject: 'account/7', eventId: 'payment-17' };
const first = await client.appendResult(payments, [payment], { idempotent: true });
const repeat = await client.appendResult(payments, [payment], { idempotent: true });
assert.deepEqual(repeat, { ...first, repeated: true });
// cut-end

// cut-begin condition
const latest = await client.readPage(payments, {
  subjects: ['account/7'],
  backwards: true,
  maxEvents: 1,
});
const conditions = [{ subject: 'account/7', sinceOffset: latest.streamEndOffset }];
const withdrawal = { data: '{"amount": -80}', subject: 'account/7' };
await client.append(payments, [withdrawal], { conditions });
// The account has changed since the read, so a second withdrawal is rejected.
await assert.rejects(client.append(payments, [withdrawal], { conditions }), OffsetMismatchError);
// cut-end

// cut-begin backwards
const newest = await client.readPage(payments, { backwards: true, maxEvents: 1 });
const older = await client.read(payments, { backwards: true, beforeOffset: newest.resumeOffset });
// cut-end
assert.deepEqual(
  [...newest, ...older].map((event) => event.offset),
  [1, 0],
);

// cut-begin state
await using subscription = await client.subscribe(payments, {
  onState: (state) => {
    if (state === SubscriptionState.Disconnected) console.warn('reconnecting');
  },
});
while (subscription.state !== SubscriptionState.CaughtUp) {
  for (const event of await subscription.nextEvents({ timeoutMs: 100 })) {
    console.log(event.offset, event.endsTransaction);
  }
}
// cut-end
assert.equal(subscription.place.offset, 2);

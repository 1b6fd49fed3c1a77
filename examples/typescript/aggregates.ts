/**
 * Typed events, and a command that cannot overdraw an account.
 *
 *     node aggregates.js [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass } from '@kimberlite/client';
import { Aggregate, EventCodec } from '@kimberlite/client/typed';
import { fromArguments } from './arguments.js';

await using client = await Client.connect(fromArguments());
const accounts = await client.createStream('typed-accounts', DataClass.NonPHI);

// cut-begin
type AccountEvent =
  { type: 'deposited'; data: { amount: number } } | { type: 'withdrawn'; data: { amount: number } };

const account = new Aggregate({
  // Pass a validator, such as a Zod schema's parse, in place of null to check the fields.
  codec: new EventCodec<AccountEvent>({ deposited: null, withdrawn: null }),
  initial: () => 0,
  evolve: (balance, { type, data }) => balance + (type === 'deposited' ? 1 : -1) * data.amount,
});

function withdraw(balance: number, amount: number): AccountEvent[] {
  if (balance < amount) throw new Error('insufficient funds');
  return [{ type: 'withdrawn', data: { amount } }];
}

const subject = 'account/7';
const deposit: AccountEvent = { type: 'deposited', data: { amount: 100 } };
const before = await account.execute(client, accounts, () => [deposit], { subject });
const after = await account.execute(client, accounts, (b) => withdraw(b, 30), { subject });
// cut-end
assert.equal(after.state, before.state - 30);
console.log(`balance: ${after.state}`);

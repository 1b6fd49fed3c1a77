/**
 * Retention, legal holds, proofs, a denied call and erasure.
 *
 *     kimberlite key new --signing clinic.example/db sign.key > sign.pub
 *     node governance.ts
 */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { Client, DataClass, PermissionDeniedError, verifyProof } from '@kimberlite/client';

const publicKey = await readFile('sign.pub', 'utf8');
const address = 'memory:clinic?allow_removal=true&signing_key_file=sign.key';
await using client = await Client.connect({ addresses: [address], tenantId: 1 });
// This client lacks allow_removal, as admin tokens do by default.
await using service = await Client.connect({ addresses: ['memory:clinic'], tenantId: 1 });

const visits = await client.createStream('visits', DataClass.PHI);
const invoices = await client.createStream('invoices', DataClass.PHI);
for (const stream of [visits, invoices]) {
  await client.append(stream, [{ data: 'check-up', subject: 'patient/7' }]);
}

// cut-begin retain
const dayMs = 24 * 60 * 60 * 1000;
await client.setPolicy({ stream: invoices, keepForMs: 2192 * dayMs, locked: true });
await client.placeHold('case-12', { subject: 'patient/7' });
// Release the hold when the case closes.
await client.releaseHold('case-12');
// cut-end

// cut-begin prove
const [origin = ''] = (await client.signedCheckpoint()).split('\n');
const proof = await client.prove(visits, 0);
// The recipient needs no database.
const proven = verifyProof(proof, publicKey, origin);
console.log('proven:', proven.streamName, proven.subject);
// cut-end

// cut-begin denied
const user = service.actingFor('user/42', { purpose: 'support' });
try {
  await user.eraseSubject('request-81', 'patient/7');
} catch (error) {
  if (!(error instanceof PermissionDeniedError)) {
    throw error;
  }
  console.log('denied: ask an administrator');
}
// cut-end

// cut-begin erase
const { receipt } = await client.eraseSubjects('request-81', ['patient/7']);
console.log(receipt.erased, 'erased,', receipt.kept, 'kept');
const status = await client.removalStatus({ reference: 'request-81' });
if (status.isRemoved) {
  console.log('removed from every member');
}
// cut-end

assert.deepEqual([proven.streamName, proven.subject], ['visits', 'patient/7']);
assert.deepEqual([receipt.erased, receipt.erasedEarlier, receipt.kept], [1, 0, 1]);
assert.ok(status.isRemoved);

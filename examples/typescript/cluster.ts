/**
 * Connects to a cluster. The arguments replace the settings shown; without any, the program uses an
 * in-memory database.
 *
 *     node cluster.ts [ADDRESS,ADDRESS,ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

const given = fromArguments();
const overrides: object = { ...given, addresses: given.addresses.join().split(',') };

// cut-begin connect
await using client = await Client.connect({
  addresses: ['tls://db1.example:5432', 'tls://db2.example:5432', 'tls://db3.example:5432'],
  tenantId: 1,
  authToken: process.env.KIMBERLITE_TOKEN,
  tlsCaFile: 'ca.pem',
  ...overrides,
});
// cut-end

const visits = await client.createStream('cluster_visits', DataClass.NonPHI);
const fromOffset = await client.append(visits, ['replicated']);
assert.equal(String((await client.read(visits, { fromOffset }))[0]?.data), 'replicated');

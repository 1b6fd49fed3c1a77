/**
 * Several customers in one database: each sees only its own streams.
 *
 *     node multi_tenant.ts [ADDRESS [TOKEN CA_FILE]]
 *
 * On a server, the token needs the admin role for every tenant.
 */

import { Client, DataClass, StreamNotFoundError } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

const options = fromArguments('memory:customers');
const names = new Map([
  [1, 'Northern Clinic'],
  [2, 'Southern Clinic'],
]);

await using admin = await Client.connect(options);
const clients = new Map<number, Client>();
for (const [tenantId, name] of names) {
  await admin.createTenant(tenantId);
  const client = await Client.connect({ ...options, tenantId });
  clients.set(tenantId, client);
  const stream = await client.createStream('patients', DataClass.PHI);
  await client.append(stream, [JSON.stringify({ clinic: name })]);
}

// With the same stream name and statement, each finds its own data.
for (const [tenantId, client] of clients) {
  const sql = "SELECT data ->> '$.clinic' AS clinic FROM patients ORDER BY id DESC LIMIT 1";
  const [row] = await client.query<{ clinic: string }>(sql);
  console.log(`tenant ${tenantId} sees ${row?.clinic}`);
}

const north = clients.get(1);
await north?.createStream('only_north', DataClass.NonPHI);
try {
  await clients.get(2)?.streamInfo('only_north');
} catch (error) {
  if (!(error instanceof StreamNotFoundError)) {
    throw error;
  }
  console.log('tenant 2 gets the error STREAM_NOT_FOUND');
}
await Promise.all([...clients.values()].map((client) => client.disconnect()));

/**
 * The basics: write, read, follow live, query, query the past, verify.
 *
 *     node quickstart.ts [ADDRESS [TOKEN CA_FILE]]
 *
 * Without an address it uses an in-memory database. A second run on the same database adds to its
 * data.
 */

import { Client, DataClass } from '@kimberlite/client';

const [address = 'memory:', authToken, tlsCaFile] = process.argv.slice(2);
const client = await Client.connect({
  addresses: [address],
  tenantId: 1,
  authToken,
  tlsCaFile,
});
try {
  const visits = await client.createStream('visits_typescript', DataClass.PHI);
  const before = await client.appendResult(visits, ['{"patient": 7, "reason": "check-up"}']);
  await client.append(visits, [Buffer.from('{"patient": 9, "reason": "fracture"}')]);

  for (const event of await client.read(visits, {
    fromOffset: before.firstOffset,
  })) {
    console.log(`read: offset ${event.offset} at ${event.timestamp.toISOString()}: ${event.data}`);
  }

  // A subscription delivers the events from an offset on, then each new one.
  const { nextOffset } = await client.streamInfo(visits);
  const subscription = await client.subscribe(visits, {
    fromOffset: nextOffset,
  });
  const awaited = await client.append(visits, ['{"patient": 7, "reason": "follow-up"}']);
  for await (const event of subscription) {
    console.log(`live: offset ${event.offset}: ${event.data}`);
    if (event.offset === awaited) {
      break;
    }
  }
  subscription.close();

  const sql = `SELECT id, data ->> '$.reason' AS reason FROM visits_typescript
    WHERE data ->> '$.patient' = ?`;
  for (const row of await client.query<{ id: number; reason: string }>(sql, [7])) {
    console.log(`sql: ${row.id} ${row.reason}`);
  }

  // The same query, as of the first append.
  const { position } = before;
  for (const row of await client.queryAt<{ reason: string }>(sql, [7], {
    position,
  })) {
    console.log(`sql as of position ${position}: ${row.reason}`);
  }

  const found = await client.verify(visits);
  const head = found.head.toString('hex').slice(0, 16);
  console.log(`verify: valid=${found.valid}, ${found.count} events, head ${head}…`);
  // This process can verify the chain itself.
  if (!(await client.verifyLocally(visits)).valid) {
    throw new Error('the chain is not valid');
  }
} finally {
  await client.disconnect();
}

/**
 * One client for the whole program: addresses, pool, deadlines, concurrency, and a clean close.
 *
 *     node connection_pooling.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass, type StreamId, TimeoutError } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

const { addresses, authToken, tlsCaFile } = fromArguments();

async function connect(): Promise<Client> {
  // cut-begin connect
  return Client.connect({
    addresses,
    tenantId: 1,
    authToken,
    tlsCaFile,
    poolConnections: 4,
    connectTimeoutMs: 5_000,
    timeoutMs: 10_000,
    clientName: 'billing',
  });
  // cut-end
}

async function share(client: Client, visits: StreamId): Promise<number> {
  // cut-begin share
  const numbers = Array.from({ length: 100 }, (_, number) => number);
  const offsets = await Promise.all(
    numbers.map((worker) => client.append(visits, [JSON.stringify({ worker })])),
  );
  // cut-end
  return new Set(offsets).size;
}

async function bounded(client: Client): Promise<string> {
  const slow = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)
    SELECT MAX(i) FROM n`;
  // cut-begin deadline
  try {
    await client.query(slow, [], { timeoutMs: 200 });
  } catch (error) {
    if (error instanceof TimeoutError) {
      return `too slow: ${error.code}`;
    }
    throw error;
  }
  // cut-end
  return 'finished in time';
}

const client = await connect();
const visits = await client.createStream('pooled_visits', DataClass.NonPHI);
console.log(`${await share(client, visits)} appends at once over one client`);
const outcome = await bounded(client);
assert.equal(outcome, 'too slow: TIMEOUT');
console.log(outcome);
// cut-begin close
await client.disconnect({ timeoutMs: 5_000 });
// cut-end

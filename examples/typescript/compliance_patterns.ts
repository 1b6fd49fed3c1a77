/**
 * Compliance patterns: who read a record, what was known when, who can see it, and proof.
 *
 *     node compliance_patterns.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import {
  Client,
  DataClass,
  OffsetMismatchError,
  type Position,
  StreamNotFoundError,
} from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

const options = fromArguments('memory:patterns');
await using client = await Client.connect(options);
const doses = await client.createStream('doses', DataClass.PHI);

async function correct(): Promise<Position> {
  // cut-begin correct
  const wrong = await client.appendResult(doses, [
    '{"patient": 7, "drug": "amoxicillin", "mg": 5000}',
  ]);
  const right = {
    patient: 7,
    drug: 'amoxicillin',
    mg: 500,
    corrects: wrong.firstOffset,
  };
  await client.append(doses, [JSON.stringify(right)]);
  // cut-end
  return wrong.position;
}

async function knownThen(before: Position): Promise<(number | undefined)[]> {
  // cut-begin past
  const sql = "SELECT data ->> '$.mg' AS mg FROM doses ORDER BY id DESC LIMIT 1";
  const [then] = await client.queryAt<{ mg: number }>(sql, [], {
    position: before,
  });
  const [now] = await client.query<{ mg: number }>(sql);
  console.log(`the nurse saw ${then?.mg} mg; today the record says ${now?.mg} mg`);
  // cut-end
  return [then?.mg, now?.mg];
}

async function whoRead(): Promise<string[]> {
  await client.read(doses);
  // cut-begin audit
  const records = await client.query<{
    timestamp: number;
    who: string;
    what: string;
  }>(
    `SELECT timestamp, data ->> '$.principal' AS who, data ->> '$.event' AS what
     FROM _audit
     WHERE data ->> '$.stream' = ?1 COLLATE NOCASE
        OR ?1 COLLATE NOCASE IN
           (SELECT value ->> '$.stream' FROM json_each(data, '$.streams'))
     ORDER BY id`,
    ['Doses'],
  );
  for (const record of records) {
    console.log(record.timestamp, record.who, record.what);
  }
  // cut-end
  return records.map((record) => record.what);
}

async function onlyIfUnchanged(): Promise<boolean> {
  let endsAt = 0;
  // cut-begin expected
  const { nextOffset } = await client.streamInfo(doses);
  await client.append(doses, ['{"patient": 9, "drug": "ibuprofen", "mg": 400}']); // another client
  try {
    await client.append(doses, ['{"decision": "discharge"}'], {
      expectedOffset: nextOffset,
    });
  } catch (error) {
    if (error instanceof OffsetMismatchError) {
      endsAt = Number(error.value);
      console.log(`read the events since ${nextOffset} first: the next offset is now ${endsAt}`);
    } else {
      throw error;
    }
  }
  // cut-end
  return endsAt === nextOffset + 1;
}

async function isolated(): Promise<boolean> {
  if (options.addresses[0]?.startsWith('memory:') !== true) {
    return true;
  }
  // cut-begin isolation
  await using other = await Client.connect({ ...options, tenantId: 2 });
  try {
    await other.streamInfo('doses');
  } catch (error) {
    return error instanceof StreamNotFoundError; // the stream does not exist for tenant 2
  }
  // cut-end
  return false;
}

async function proof(): Promise<boolean> {
  // cut-begin proof
  const server = await client.verify(doses);
  const local = await client.verifyLocally(doses);
  const same = local.valid && local.head.equals(server.head);
  console.log(
    `${local.count} events, head ${local.head.toString('hex')}, verified locally: ${same}`,
  );
  // cut-end
  return same;
}

assert.deepEqual(await knownThen(await correct()), [5000, 500]);
// The stream was read through the API, and above with SQL.
const seenBy = await whoRead();
assert.ok(seenBy.includes('access_started') && seenBy.includes('query_started'));
assert.ok(await onlyIfUnchanged());
assert.ok(await isolated());
assert.ok(await proof());
console.log('every pattern held');

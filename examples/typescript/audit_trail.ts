/**
 * An audit trail: who read which patient's file, what was known when, and proof of integrity.
 *
 *     node audit_trail.ts [ADDRESS [TOKEN CA_FILE]]
 */

import { Client, DataClass } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

interface Dose {
  drug: string;
  mg: number;
}

const DOSES = `
  SELECT data ->> '$.drug' AS drug, data ->> '$.mg' AS mg
  FROM prescriptions WHERE data ->> '$.patient' = ? ORDER BY id`;

await using client = await Client.connect(fromArguments());
const stream = await client.createStream('prescriptions', DataClass.PHI);

async function prescribe(patient: number, dose: Dose): Promise<number> {
  const event = JSON.stringify({ patient, ...dose });
  return (await client.appendResult(stream, [event])).position;
}

const first = await prescribe(7, { drug: 'amoxicillin', mg: 500 });
await prescribe(7, { drug: 'amoxicillin', mg: 750 });
await prescribe(9, { drug: 'ibuprofen', mg: 400 });

console.log('now:', await client.query<Dose>(DOSES, [7]));
console.log('then:', await client.queryAt<Dose>(DOSES, [7], { position: first }));

// Each read of protected health information is recorded before its first byte is sent.
const audit = 'SELECT text FROM _audit ORDER BY id DESC LIMIT 5';
for (const record of await client.query<{ text: string }>(audit)) {
  console.log('audit:', record.text);
}

// The server verifies the hash chain. This process does so too, and need not trust the server.
const found = await client.verify(stream);
const mine = await client.verifyLocally(stream);
const equal = mine.head.equals(found.head);
console.log(`proof: valid=${mine.valid}, ${mine.count} events, heads equal=${equal}`);

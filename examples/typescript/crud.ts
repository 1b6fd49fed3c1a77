/**
 * Create, read, update and delete over an append-only log: the current state is a query.
 *
 *     node crud.ts [ADDRESS [TOKEN CA_FILE]]
 */

import { Client, DataClass, OffsetMismatchError } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

interface Contact {
  id: number;
  name?: string;
  phone?: string;
  deleted?: boolean;
}

const CURRENT = `
  SELECT data ->> '$.id' AS id, data ->> '$.name' AS name, data ->> '$.phone' AS phone
  FROM contacts
  WHERE id IN (SELECT MAX(id) FROM contacts GROUP BY data ->> '$.id')
    AND data ->> '$.deleted' IS NULL
  ORDER BY 1`;

await using client = await Client.connect(fromArguments());
const contacts = await client.createStream('contacts', DataClass.NonPHI);

/** Appends a contact's new state; nothing is overwritten. */
async function save(contact: Contact): Promise<number> {
  return client.append(contacts, [JSON.stringify(contact)]);
}

async function show(title: string): Promise<void> {
  console.log(title);
  for (const contact of await client.query<Required<Contact>>(CURRENT)) {
    console.log(`  ${contact.id}: ${contact.name}, ${contact.phone}`);
  }
}

await save({ id: 1, name: 'Ada', phone: '100' });
await save({ id: 2, name: 'Grace', phone: '200' });
await show('created:');

await save({ id: 2, name: 'Grace', phone: '201' });
await show('updated:');

await save({ id: 1, deleted: true });
await show('deleted:');

// Two writers: an append based on outdated data is refused.
const { nextOffset } = await client.streamInfo(contacts);
await save({ id: 2, name: 'Grace H.', phone: '201' });
try {
  await client.append(contacts, ['{"id": 2}'], { expectedOffset: nextOffset });
} catch (error) {
  if (!(error instanceof OffsetMismatchError)) {
    throw error;
  }
  console.log(`refused: the next offset is ${error.value}, not ${nextOffset}`);
}

const [history] = await client.query<{ events: number }>('SELECT COUNT(*) AS events FROM contacts');
console.log(`history: ${history?.events} events, all still there`);

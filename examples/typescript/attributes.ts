/**
 * Events that say what they are: a type, a subject and a time, also as CloudEvents; filters
 * for them, and the person for whom they are written.
 *
 *     node attributes.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import { Client, DataClass, fromCloudEvents, toCloudEvent } from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

await using client = await Client.connect(fromArguments());

// cut-begin append
const visits = await client.createStream('visits', DataClass.PHI);
await client.append(visits, [
  {
    data: '{"room": 7}',
    type: 'visit.created',
    subject: 'patient/7',
    time: new Date('2026-03-01T12:00:00Z'),
  },
]);
// cut-end

// cut-begin read
for await (const event of client.events(visits)) {
  console.log(event.type, event.subject);
}
// cut-end

// cut-begin cloudevents
const received = `{"specversion": "1.0", "id": "e-2", "source": "/desk", "type": "visit.ended",
  "subject": "patient/7", "data": {"room": 7}}`;
const fromOffset = await client.append(visits, fromCloudEvents(received));
for (const event of await client.read(visits, { fromOffset })) {
  console.log(toCloudEvent(event, '/clinic/visits'));
}
// cut-end

// cut-begin filter
for await (const event of client.events(visits, { subjects: ['patient/7'] })) {
  console.log(event.offset, event.type, event.writtenBy);
}
// cut-end

// cut-begin acting
const lee = client.actingFor('dr-lee', { purpose: 'treatment' });
await lee.append(visits, [{ data: '{"room": 7}', type: 'visit.noted', subject: 'patient/7' }]);
// cut-end

const noted = (await client.read(visits, { types: ['visit.noted'] })).at(-1);
assert.deepEqual([noted?.actingFor, noted?.purpose], ['dr-lee', 'treatment']);
const [created, ended] = await client.read(visits, { fromOffset: fromOffset - 1 });
assert.ok(created && ended);
assert.equal(created.time?.toISOString(), '2026-03-01T12:00:00.000Z');
assert.deepEqual(JSON.parse(toCloudEvent(ended, '/clinic/visits')), JSON.parse(received));

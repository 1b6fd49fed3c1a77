/** Masks card numbers and requires a subject, in every write of a client. */

// cut-begin
import { type BeforeWrite, Client, DataClass } from '@kimberlite/client';

const beforeWrite: BeforeWrite = (event, stream) => {
  if (event.subject === undefined) throw new Error(`an event for stream ${stream} has no subject`);
  return { ...event, data: event.data.toString().replace(/\b\d{12}(\d{4})\b/g, '****$1') };
};

await using client = await Client.connect({ addresses: ['memory:'], tenantId: 1, beforeWrite });
const payment = { data: '{"card":"4111111111111111"}', subject: 'customer/7' };
await client.actingFor('ann').append('payments', [payment], { createStream: DataClass.NonPHI });
console.log((await client.read('payments'))[0]?.data.toString()); // {"card":"****1111"}
// cut-end

/** Uses the page's client from another bundle, and a client of its own on the same database. */

import { Client, OffsetMismatchError } from '@kimberlite/client';
import { kimberlite } from '../../lib/kimberlite';

export async function POST(): Promise<Response> {
  const shared = await kimberlite();
  const error = await shared.append('visits', ['{}'], { expectedOffset: 999 }).catch((e) => e);
  const own = await Client.connect({
    addresses: [process.env.KIMBERLITE_ADDRESS ?? ''],
    tenantId: 1,
    authToken: process.env.KIMBERLITE_TOKEN,
  });
  await own.append('visits', ['{}']);
  await own.disconnect();
  return Response.json({ isMismatch: error instanceof OffsetMismatchError });
}

/** Responds with the next event, so that the request is still pending at a shutdown. */
export async function GET(): Promise<Response> {
  const client = await kimberlite();
  const subscription = await client.follow({ from: 'now' });
  const stopping = new Promise((resolve) => process.once('SIGTERM', resolve));
  async function* body(): AsyncGenerator<Uint8Array> {
    yield Buffer.from('waiting, ');
    await stopping;
    await client.append('visits', ['finished']);
    yield (await subscription.nextEvents())[0].data;
  }
  return new Response(body() as unknown as BodyInit);
}

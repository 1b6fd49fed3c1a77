/** A mistake: a route in the edge runtime imports the package. */

import { Client } from '@kimberlite/client';

export const runtime = 'edge';

export function GET(): Response {
  return new Response(Client.name);
}

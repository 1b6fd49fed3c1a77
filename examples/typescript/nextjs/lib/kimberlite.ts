import { Client } from '@kimberlite/client';

// Next.js evaluates this file in several bundles, and again after each edit in development.
const shared = globalThis as { kimberlite?: Promise<Client> };

/** Returns the client of this process, which connects on first use. */
export function kimberlite(): Promise<Client> {
  shared.kimberlite ??= Client.connect({
    addresses: [process.env.KIMBERLITE_ADDRESS ?? 'embedded:./clinic'],
    tenantId: 1,
    authToken: process.env.KIMBERLITE_TOKEN,
  }).catch((error: unknown) => {
    delete shared.kimberlite; // The next request tries again.
    throw error;
  });
  return shared.kimberlite;
}

/**
 * Databases for tests: each test gets its own, in memory.
 *
 * @module
 */

import { Client } from './index.js';

/**
 * Opens a client with its own in-memory database; both are closed when it disconnects:
 *
 * ```ts
 * await using client = await testClient();
 * ```
 */
export async function testClient(tenantId: number | bigint = 1): Promise<Client> {
  return Client.connect({ addresses: ['memory:'], tenantId });
}

/**
 * Databases for tests: each test gets its own, in memory.
 *
 * @module
 */

import { Client, type ConnectOptions, type NewEvent, type Offset, StreamEvent } from './index.js';
import { NS_IN_MS, millisecondsOf } from './times.js';

/**
 * Opens a client with its own in-memory database; both are closed when it disconnects:
 *
 * ```ts
 * await using client = await testClient();
 * ```
 */
export async function testClient(
  tenantId: number | bigint = 1,
  options: Pick<ConnectOptions, 'beforeWrite'> = {},
): Promise<Client> {
  return Client.connect({ ...options, addresses: ['memory:?allow_removal=lazy'], tenantId });
}

/** Returns an event as a read would, to test a handler or a codec without a database. */
export function recordedEvent(event: NewEvent, offset: Offset = 0, timestampNs = 0n): StreamEvent {
  const { type, subject, eventId } = event;
  const timeNs = event.timeNs ?? (event.time && BigInt(event.time.getTime()) * NS_IN_MS);
  const time = timeNs === undefined ? undefined : new Date(millisecondsOf(timeNs));
  const metadataJson = event.metadata ? JSON.stringify(event.metadata) : event.metadataJson;
  const metadata: unknown = metadataJson && JSON.parse(metadataJson);
  const all = { type, subject, eventId, time, timeNs, metadataJson, metadata };
  const given = Object.entries(all).filter(([, value]) => value !== undefined && value !== '');
  const recorded = new StreamEvent(offset, Buffer.from(event.data), timestampNs);
  return Object.assign(recorded, Object.fromEntries(given));
}

/** Reads a stream's history with filters. */

import type { Client, StreamEvent, StreamId } from '@kimberlite/wasm';
import { identifier } from '../sql/catalog.js';
import { type Period, bounds } from '../ui/period.js';
import { PAGE_ROWS, type Page } from '../ui/table.js';
import { NEWEST_FIRST } from './reads.js';

/** The text of each filter field; an empty one matches all events. */
export type Filter = Period & Readonly<Record<'type' | 'subject' | 'offset', string>>;

const LENGTH = 'SELECT next_offset FROM _streams WHERE id = ?';

/** Reads a page of matching events, newest first, and no event outside the filter's period. */
export async function readHistory(
  client: Client,
  stream: StreamId,
  filter: Filter,
  before: number | undefined,
  signal: AbortSignal,
): Promise<Page<StreamEvent>> {
  const [firstNs, lastNs] = bounds(filter);
  const info = await client.streamInfo(stream, { signal });
  // The stream's length in the past converts a time to an offset without accessing an event.
  const lengthAt = async (timestampNs: bigint): Promise<number> => {
    if (timestampNs < info.createdNs) return 0;
    if (timestampNs >= info.lastTimestampNs) return info.nextOffset;
    const past = await client.queryAt(LENGTH, [stream], { timestampNs }, { signal });
    return Number(past.tuples[0]?.[0] ?? 0);
  };
  const start = await lengthAt(firstNs - 1n);
  const end = before ?? Math.min(await lengthAt(lastNs), Number(filter.offset || Infinity) + 1);
  let available = end - start;
  const attributes = (['type', 'subject'] as const).filter((name) => filter[name]);
  if (start > 0 && attributes.length > 0) {
    // A backwards read has no lower bound, so only the number of matches can stop it in time.
    const sql = `SELECT id FROM ${identifier(info.name)} WHERE id >= ? AND id < ?
      ${attributes.map((name) => `AND ${name} = ?`).join(' ')} ORDER BY id DESC LIMIT ${PAGE_ROWS}`;
    const params = [start, end, ...attributes.map((name) => filter[name])];
    available = (await client.query(sql, params, { signal })).length;
  }
  if (available <= 0) return { rows: [], hasMore: false };
  const page = await client.readPage(stream, {
    ...NEWEST_FIRST,
    beforeOffset: end,
    maxEvents: Math.min(available, PAGE_ROWS),
    ...(filter.type ? { types: [filter.type] } : {}),
    ...(filter.subject ? { subjects: [filter.subject] } : {}),
    signal,
  });
  const rows = page.events.filter((event) => event.offset >= start);
  const mayHaveMore = available >= PAGE_ROWS || rows.length < available;
  return { rows, hasMore: rows.length > 0 && mayHaveMore && page.resumeOffset > start };
}

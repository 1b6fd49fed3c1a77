import type { Bytes, Client } from '@kimberlite/wasm';
import { download } from '../download.js';
import { exactTime, size, utf8 } from '../format.js';

/** The file is assembled in memory. */
const MAX_BYTES = 200_000_000;

const EVENTS = `SELECT stream, id AS "offset", position, timestamp_ns, time_ns, type, subject,
  event_id, metadata, written_by, acting_for, purpose, data
  FROM _events WHERE subject = ? ORDER BY position, stream, id`;

/** The columns that need a conversion. */
interface ExportRow {
  timestamp_ns: number | bigint;
  time_ns: number | bigint | null;
  data: Bytes;
}

function line({ timestamp_ns, time_ns, data, ...others }: ExportRow): string {
  const text = utf8(data);
  const event = {
    ...others,
    timestamp: exactTime(timestamp_ns),
    time: time_ns === null ? null : exactTime(time_ns),
    ...(text === undefined ? { data_base64: data.toString('base64') } : { data: text }),
  };
  return `${JSON.stringify(event, (_, value: unknown) => value ?? undefined)}\n`;
}

/** Downloads all of a subject's events as JSON lines, or nothing. Returns their number. */
export async function exportSubject(
  client: Client,
  subject: string,
  signal: AbortSignal,
): Promise<number> {
  const lines = [];
  let bytes = 0;
  const encoder = new TextEncoder();
  for await (const row of await client.queryCursor<ExportRow>(EVENTS, [subject], { signal })) {
    const text = line(row);
    bytes += encoder.encode(text).length;
    if (bytes > MAX_BYTES) {
      throw new Error(`The export exceeds ${size(MAX_BYTES)}. Use the kimberlite CLI instead.`);
    }
    lines.push(text);
  }
  if (lines.length === 0) throw new Error('There are no events that you can export.');
  download('subject-events.ndjson', lines);
  return lines.length;
}

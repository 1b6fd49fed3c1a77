import type { Client, StreamEvent } from '@kimberlite/wasm';
import { download } from '../download.js';
import { exactTime, size, utf8 } from '../format.js';
import { forSubjects } from '../reports.js';

/** The file is assembled in memory. */
export const MAX_BYTES = 200_000_000;

const STREAMS = 'SELECT DISTINCT stream FROM _events WHERE subject IN ({subjects}) ORDER BY stream';

function line(stream: string, event: StreamEvent): string {
  const text = utf8(event.data);
  const fields = {
    stream,
    offset: event.offset,
    position: event.position,
    type: event.type,
    subject: event.subject,
    event_id: event.eventId,
    metadata: event.metadataJson,
    written_by: event.writtenBy,
    acting_for: event.actingFor,
    purpose: event.purpose,
    timestamp: exactTime(event.timestampNs),
    time: event.timeNs === undefined ? undefined : exactTime(event.timeNs),
    ...(text === undefined ? { data_base64: event.data.toString('base64') } : { data: text }),
  };
  return `${JSON.stringify(fields)}\n`;
}

/** Downloads all events of the subjects as JSON lines, or nothing. Returns their number. */
export async function exportSubjects(
  client: Client,
  subjects: readonly string[],
  signal: AbortSignal,
): Promise<number> {
  const lines = [];
  let bytes = 0;
  const encoder = new TextEncoder();
  const options = { subjects, skipExpired: true, signal };
  const sql = forSubjects(STREAMS, subjects);
  for (const { stream } of await client.query<{ stream: string }>(sql, subjects, { signal })) {
    const { streamId } = await client.streamInfo(stream, { signal });
    // The audit trail records what a read delivers, but only what a query may have returned.
    for await (const event of client.events(streamId, options)) {
      const text = line(stream, event);
      bytes += encoder.encode(text).length;
      if (bytes > MAX_BYTES) {
        throw new Error(`The export exceeds ${size(MAX_BYTES)}. Use the kimberlite CLI instead.`);
      }
      lines.push({ position: event.position ?? 0, text });
    }
  }
  lines.sort((a, b) => a.position - b.position);
  if (lines.length === 0) throw new Error('There are no events that you can export.');
  download(
    'subject-events.ndjson',
    lines.map(({ text }) => text),
  );
  return lines.length;
}

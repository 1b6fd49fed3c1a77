/** A subject's request: the files of `kimberlite subject-request`, in one archive. */

import { type Client, KeyUnavailableError } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { type CsvValue, csv, download } from '../download.js';
import { plural, quoted, size, utf8 } from '../format.js';
import { ACCESSES, EVENTS, attest, forSubjects } from '../reports.js';
import { useAction } from '../ui/hooks.js';
import { Failure, Field, Form } from '../ui/parts.js';
import { zip } from '../zip.js';
import { omissionWarnings } from './access.js';
import { MAX_BYTES } from './export.js';
import type { SubjectList } from './list.js';

interface EventRow {
  subject: string;
  fields: string;
  is_json: number;
  data: Uint8Array;
}

interface Summary {
  events: number;
  accesses: number;
  warnings: string[];
}

interface AccessRow {
  subject: string;
  seen: string;
  operation: string;
  events: number;
}

/** Nothing was saved, because these subjects have neither events nor accesses. */
interface Unmatched {
  unmatched: string[];
}

const encode = (text: string): Uint8Array<ArrayBuffer> => new TextEncoder().encode(text);

function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
}

async function sha256(bytes: Uint8Array<ArrayBuffer>): Promise<string> {
  return hex(new Uint8Array(await crypto.subtle.digest('SHA-256', bytes)));
}

/** JSON is copied as stored, so that no number is rounded. */
function eventJson({ fields, is_json, data }: EventRow): string {
  const text = utf8(data);
  const base64 = (): string => btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(''));
  const member =
    text === undefined
      ? `"data_base64": "${base64()}"`
      : is_json
        ? `"data": ${text}`
        : `"text": ${JSON.stringify(text)}`;
  return `\n${fields.replace(/\n}$/, '')},\n  ${member}\n}`;
}

async function hasSigningKey(client: Client, signal: AbortSignal): Promise<boolean> {
  try {
    await client.signedCheckpoint({ signal });
    return true;
  } catch (error) {
    if (error instanceof KeyUnavailableError) return false;
    throw error;
  }
}

async function saveRequest(
  client: Client,
  reference: string,
  names: readonly string[],
  accepted: readonly string[],
  signal: AbortSignal,
): Promise<Summary | Unmatched> {
  // Browsers offer hash functions only to such pages.
  if (!isSecureContext) throw new Error('This needs HTTPS. Use the kimberlite CLI instead.');
  const isSigned = await hasSigningKey(client, signal);
  const warnings = await omissionWarnings(client, names, signal);
  const report = await client.query<AccessRow>(forSubjects(ACCESSES, names), names, { signal });
  const { position } = report;
  const sql = forSubjects(EVENTS, names);
  const rows = await client.queryAt<EventRow>(sql, names, { position }, { signal });
  if (rows.reduce((bytes, row) => bytes + row.fields.length + row.data.length, 0) > MAX_BYTES) {
    throw new Error(`The export exceeds ${size(MAX_BYTES)}. Use the kimberlite CLI instead.`);
  }
  // After a removal, every query that has named a spelling has a row without events for it.
  const accessed = report.filter(
    ({ seen, events, operation }) => seen !== 'incomplete' && (events > 0 || operation !== 'query'),
  );
  const found = [...rows, ...accessed];
  const known = new Set([...found.map(({ subject }) => subject), ...accepted]);
  const unmatched = names.filter((name) => !known.has(name));
  if (unmatched.length > 0) return { unmatched };
  const header = report.columns.map(({ name }) => name);
  const files = new Map([
    ['accesses.csv', encode(csv([header, ...(report.tuples as CsvValue[][])]))],
    ['events.json', encode(`[${rows.map(eventJson).join(',')}\n]\n`)],
  ]);
  const hashes: Record<string, string> = {};
  for (const [name, bytes] of files) hashes[name] = await sha256(bytes);
  const subjects = names.map((subject) => ({
    subject,
    events: rows.filter((row) => row.subject === subject).length,
  }));
  // The audit trail keeps the manifest's hash, which must not confirm a guess of erased data.
  const salt = hex(crypto.getRandomValues(new Uint8Array(16)));
  const format = 'kimberlite-subject-request-1';
  const fields = { format, reference, position, subjects, files: hashes, salt };
  const manifest = encode(`${JSON.stringify(fields, null, 2)}\n`);
  files.set('manifest.json', manifest);
  if (isSigned) {
    const { proof } = await attest(client, 'manifest', await sha256(manifest), signal);
    files.set('manifest.tlog-proof', encode(proof));
  }
  download('subject-request.zip', zip(files, new Date()));
  const accesses = report.filter(({ seen }) => seen !== 'incomplete').length;
  if (accesses < report.length || report.some(({ events }) => events === 0)) {
    warnings.push(
      'The access report may be incomplete after an erasure, expiry, migration, restore or repair.',
    );
  }
  if (!isSigned) warnings.push('The manifest is unsigned, because the server has no signing key.');
  return { events: rows.length, accesses, warnings };
}

function Result({ events, accesses, warnings }: Summary): VNode {
  return (
    <>
      <p class="notice good" role="status">
        Saved {plural(events, 'event')} and {plural(accesses, 'access record')}.
      </p>
      {warnings.map((warning) => (
        <p class="notice warn" role="alert">
          {warning}
        </p>
      ))}
    </>
  );
}

export function Request({ list: { subjects } }: { list: SubjectList }): VNode {
  const { client } = useSession();
  const [reference, setReference] = useState('');
  const saving = useAction<Summary | Unmatched>();
  useLayoutEffect(saving.reset, [subjects, reference]);
  const save = (accepted: readonly string[]): void =>
    saving.run((signal) => saveRequest(client, reference, subjects, accepted, signal));
  const result = saving.value;
  return (
    <>
      <Form onSubmit={() => save([])}>
        <Field
          label="Reference"
          value={reference}
          onValue={setReference}
          placeholder="Ticket number"
          required
        />
        <button class="primary" aria-busy={saving.busy}>
          Download request
        </button>
      </Form>
      <Failure error={saving.error} />
      {result && 'events' in result && <Result {...result} />}
      {result && 'unmatched' in result && (
        <div class="notice warn heading" role="alert">
          <p>
            Nothing was saved, because no event or access has exactly the subject{' '}
            {result.unmatched.map(quoted).join(' or ')}. Check the spelling before you tell the
            person that there is no data.
          </p>
          <button onClick={() => save(result.unmatched)}>The spelling is correct: download</button>
        </div>
      )}
      <p class="muted">
        The archive has the events, the access report and a signed manifest. Review it before you
        send it, because it names staff, and events can mention other people. After extracting it,
        the recipient can check it with <code>kimberlite verify --manifest</code>.
      </p>
    </>
  );
}

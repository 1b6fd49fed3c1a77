/** Verifies a proof or signed checkpoint in the page. */

import { KimberliteError, loadModule, verifyCheckpoint, verifyProof } from '@kimberlite/wasm';
import moduleBytes from 'kimberlite-module';
import { element } from './element.js';

const MAX_FILE_BYTES = 100_000_000;
const SHOWN_CHARACTERS = 20_000;
/** Characters that could hide or reorder text. Line breaks, tabs and joiners are harmless. */
const INVISIBLE = /(?![\n\t]|\p{Join_Control})[\p{Cc}\p{Cf}]/gu;

interface Outcome {
  state: 'waiting' | 'valid' | 'invalid';
  title: string;
  note?: string;
  fields?: Record<string, string>;
}

const keys = element('#keys', HTMLTextAreaElement);
const origin = element('#origin', HTMLInputElement);
const picker = element('#file', HTMLInputElement);
const result = element('#result', HTMLElement);
let contents: Promise<string> | undefined;
let updates = 0;

function printable(text: string): string {
  const escape = (character: string): string =>
    `\\u{${character.codePointAt(0)?.toString(16) ?? ''}}`;
  const rest = text.length - SHOWN_CHARACTERS;
  const shown = text.slice(0, SHOWN_CHARACTERS).replace(INVISIBLE, escape);
  return rest > 0 ? `${shown}… (${rest} more characters; the CLI prints all)` : shown;
}

function node(tag: string, text: string): HTMLElement {
  return Object.assign(document.createElement(tag), { textContent: printable(text) });
}

function show({ state, title, note, fields = {} }: Outcome): void {
  const list = document.createElement('dl');
  for (const [label, value] of Object.entries(fields)) {
    if (value) list.append(node('dt', label), node('dd', value));
  }
  result.className = state;
  result.replaceChildren(node('strong', title), node('p', note ?? ''), list);
}

/** Reads UTF-8, or UTF-16 as PowerShell writes it. */
async function read(files: File[]): Promise<string> {
  const [file, ...others] = files;
  if (!file || others.length > 0) throw new Error('drop one file at a time');
  if (file.size > MAX_FILE_BYTES) throw new Error('the file is too large to be a proof');
  if (file.size === 0) throw new Error('the file is empty');
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = bytes[0] === 0xff ? 'utf-16le' : bytes[0] === 0xfe ? 'utf-16be' : 'utf-8';
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error('the file is not text; save the proof as UTF-8');
  }
}

function checkProof(text: string): Outcome {
  const event = verifyProof(text, keys.value, origin.value);
  const committed = new Date(Number(event.timestampNs / 1_000_000n)).toISOString();
  const fields: Record<string, string> = {
    Stream: event.streamName,
    Offset: `${event.offset}`,
    Committed: committed,
    Type: event.eventType,
    Subject: event.subject,
    'Event id': event.eventId,
    'Event time': event.eventTime,
    Metadata: event.metadata,
    'Written by': event.writtenBy,
    'Acting for': event.actingFor,
    Purpose: event.purpose,
  };
  try {
    fields['Data'] = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(event.data);
  } catch {
    fields['Data (Base64)'] = event.data.toString('base64');
  }
  if (event.otherEvents) {
    fields['Other events disclosed'] = `${event.otherEvents}`;
    fields['Other subjects disclosed'] = `${event.otherSubjects}`;
  }
  if (event.writtenBy === 'kimberlite.migration') {
    fields['Committed'] = `${committed} (supplied by a migration, not observed by the database)`;
  }
  const note = event.rewritten
    ? 'An erasure rewrote this block. The proof shows the event as of then, not as of its commit.'
    : '';
  return { state: 'valid', title: 'Valid: this event is in the signed history', note, fields };
}

function checkCheckpoint(text: string): Outcome {
  const { size, root, witnesses } = verifyCheckpoint(text, keys.value, origin.value);
  return {
    state: 'valid',
    title: 'Valid signed checkpoint',
    note: 'It contains no event. To compare it with a database, use kimberlite verify.',
    fields: { Size: `${size}`, 'Root hash': root.toString('base64'), Witnesses: `${witnesses}` },
  };
}

async function check(pending: Promise<string>): Promise<Outcome> {
  try {
    const text = await pending;
    if (!keys.value.trim() || !origin.value.trim()) {
      return { state: 'waiting', title: 'Enter the public key and origin to verify this file' };
    }
    await loadModule(moduleBytes);
    // Only a checkpoint has a number as its second line.
    return /^.+\r?\n\d+\r?\n/.test(text.trimStart()) ? checkCheckpoint(text) : checkProof(text);
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    const note = error instanceof KimberliteError ? error.detail : message;
    return { state: 'invalid', title: 'Not verified', note };
  }
}

/** The previous result disappears at once, so that it is never shown next to other input. */
async function update(): Promise<void> {
  if (!contents) return;
  const own = ++updates;
  show({ state: 'waiting', title: 'Verifying…' });
  const outcome = await check(contents);
  if (own === updates) show(outcome);
}

function choose(list: FileList | null): void {
  const files = [...(list ?? [])];
  if (files.length === 0) return;
  element('#file-name', HTMLElement).textContent = printable(files.map((f) => f.name).join(', '));
  contents = read(files);
  // Choosing the same file again must read it again.
  picker.value = '';
  void update();
}

picker.addEventListener('change', () => {
  choose(picker.files);
});
for (const input of [keys, origin]) input.addEventListener('input', () => void update());
// The whole page accepts the file; otherwise a near miss would navigate to it.
for (const type of ['dragover', 'drop'] as const) {
  document.addEventListener(type, (event) => {
    if (!event.dataTransfer?.types.includes('Files')) return;
    event.preventDefault();
    if (type === 'drop') choose(event.dataTransfer.files);
  });
}

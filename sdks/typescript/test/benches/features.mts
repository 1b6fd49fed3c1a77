/**
 * The calls of `cargo xtask bench features` in TypeScript; benches/features/interfaces.py describes
 * them. It responds to `calls` with their names, and to `NAME JOB` with the call's result.
 */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { Client, DataClass, verifyProof } from '@kimberlite/client';
import { answerLines } from './empty.mjs';

const STREAM = 'visits';
const WRITTEN = ['debits', 'credits'];
const TIMEOUT_MS = 300_000;

interface Job {
  name: string;
  path: string;
  subject: string;
  events: number;
  sql: string;
  params: string[];
  position: number;
  checkpoint: string;
  public_key: string;
  origin: string;
}

const [address = '', authToken] = process.argv.slice(2);
const client = await Client.connect({
  addresses: [address],
  tenantId: 1,
  authToken,
  timeoutMs: TIMEOUT_MS,
});

const text = (file: string): string => readFileSync(file, 'utf8');

async function count(items: AsyncIterable<unknown>, limit = Infinity): Promise<number> {
  const iterator = items[Symbol.asyncIterator]();
  let total = 0;
  while (total < limit && (await iterator.next()).done !== true) {
    total += 1;
  }
  return total;
}

const calls: Record<string, (job: Job) => Promise<number | boolean>> = {
  query: async (job) => (await client.query(job.sql, job.params)).length,
  query_as_of: async ({ sql, params, position }) =>
    (await client.queryAt(sql, params, { position })).length,
  access_report: async (job) => (await client.query(job.sql, job.params)).length,
  list_streams: async () => (await client.streams()).length,
  read_subject: async (job) => (await client.read(STREAM, { subjects: [job.subject] })).length,
  read_all: () => count(client.events(STREAM)),
  async subscribe(job) {
    const subscription = await client.follow({ from: 0, prefix: STREAM });
    const total = await count(subscription, job.events);
    subscription.close();
    return total;
  },
  async named_reader(job) {
    await using reader = await client.reader(job.name, { prefix: STREAM });
    let handled = 0;
    for await (const event of reader) {
      handled += 1;
      if (handled % 1000 === 0) {
        await reader.commit(event);
      }
      if (handled === job.events) {
        break;
      }
    }
    return handled;
  },
  async worker_group(job) {
    const stop = new AbortController();
    let handled = 0;
    const handle = (): void => {
      handled += 1;
      if (handled === job.events) {
        stop.abort();
      }
    };
    await client.consume(job.name, handle, { prefix: STREAM, signal: stop.signal });
    return handled;
  },
  async create_stream(job) {
    await client.createStream(job.name, DataClass.PHI);
    return 1;
  },
  async append_unique({ name }) {
    await client.append(STREAM, [{ data: JSON.stringify({ email: name }), subject: name }]);
    return 1;
  },
  async transact(job) {
    const events = [{ data: '{"cents": 500}', subject: job.name }];
    await client.transact(WRITTEN.map((streamId) => ({ streamId, events })));
    return 1;
  },
  create_index: async () => (await client.createIndex(STREAM, '$.mrn')).changed,
  create_unique_index: async () =>
    (await client.createIndex(STREAM, '$.email', { unique: true })).changed,
  sign: async () => (await client.signedCheckpoint()) !== '',
  async prove(job) {
    const offset = Math.floor(job.events / 2);
    const proof = await client.prove(STREAM, offset);
    return verifyProof(proof, text(job.public_key), job.origin).offset === offset;
  },
  verify_stream: async () => (await client.verify(STREAM)).valid,
  verify_history: async (job) =>
    (await client.verifyHistory(text(job.checkpoint), text(job.public_key))).events > job.events,
  async hold({ name, subject }) {
    const { events } = await client.placeHold(name, { subject });
    await client.releaseHold(name);
    return events;
  },
  preview_erasure: async (job) =>
    (await client.eraseSubject(job.name, job.subject, { dryRun: true })).erased,
  erase: async (job) => (await client.eraseSubject(job.name, job.subject)).erased,
  async statement(job) {
    const sql = "SELECT id FROM _attestations WHERE erasure = 'finished'";
    const [row] = await client.query<{ id: number }>(sql);
    assert(row !== undefined, 'the erasure has no attestation');
    await client.signedCheckpoint();
    writeFileSync(job.path, await client.prove('_audit', row.id));
    return 1;
  },
  expire: async () => (await client.expire()).expired,
};

await answerLines(async ([name = '', ...words]) => {
  if (name === 'calls') {
    return Object.keys(calls).join(' ');
  }
  const call = calls[name] ?? assert.fail(`${name} is not a call`);
  return Number(await call(JSON.parse(words.join(' ')) as Job));
});
await client.disconnect();

/** A billing service that stays exact through retries, an outage, a poison event and an erasure. */

import assert from 'node:assert/strict';
import {
  type Client,
  type ConsumedEvent,
  DataClass,
  type RemovalNotice,
  RetryLater,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { Aggregate, EventCodec } from '@kimberlite/client/typed';
import * as z from 'zod';

const Charged = z.object({ cents: z.int(), serviceCode: z.string() });
const Paid = z.object({ cents: z.int() });
type Entry =
  { type: 'charged'; data: z.infer<typeof Charged> } | { type: 'paid'; data: z.infer<typeof Paid> };

/** The patient, and the id that the caller sends again with each retry. */
interface Request {
  subject: string;
  requestId: string;
}

type Command = (owed: number) => Entry[];

function evolve(owed: number, { type, data }: Entry): number {
  return owed + (type === 'charged' ? data.cents : -data.cents);
}

function charge(cents: number, serviceCode: string): Command {
  return () => [{ type: 'charged', data: { cents, serviceCode } }];
}

function pay(cents: number): Command {
  return (owed) => {
    if (cents > owed) throw new RangeError('the payment exceeds the balance');
    return [{ type: 'paid', data: { cents } }];
  };
}

const services = new Map([['visit', 'Office visit']]);

function describe({ type, data }: Entry): string {
  const title = type === 'paid' ? 'Payment' : services.get(data.serviceCode);
  if (title === undefined) throw new RangeError('the service code is unknown');
  return `${title} ${data.cents}`;
}

interface Line {
  patient: string | undefined;
  streamId: number;
  offset: number;
  text: string;
}

class Unavailable extends Error {}

/** The read model's table. A real service keeps it in a database of its own. */
class LineTable {
  /** The number of further calls that fail, to demonstrate an outage. */
  failures = 0;
  readonly #rows = new Map<string, Line>();

  #connect(): Map<string, Line> {
    if (this.failures === 0) return this.#rows;
    this.failures -= 1;
    throw new Unavailable();
  }

  upsert(key: string, line: Line): void {
    this.#connect().set(key, line);
  }

  deleteWhere(matches: (line: Line) => boolean): void {
    for (const [key, line] of this.#connect()) if (matches(line)) this.#rows.delete(key);
  }

  statement(patient: string): string[] {
    return [...this.#connect().values()].filter((l) => l.patient === patient).map((l) => l.text);
  }
}

const lines = new LineTable();

// cut-begin plumbing
const codec = new EventCodec<Entry>({
  charged: (json) => Charged.parse(json),
  paid: (json) => Paid.parse(json),
});
const account = new Aggregate({ codec, initial: () => 0, evolve, createStream: DataClass.PHI });

async function submit(client: Client, request: Request, command: Command): Promise<number> {
  return (await account.execute(client, 'billing', command, request)).commitPosition;
}

async function statement(client: Client, patient: string, position: number): Promise<string[]> {
  await client.waitForReader('statements', position);
  return lines.statement(patient);
}

function project(entry: Entry, { identity, subject, streamId, offset }: ConsumedEvent): void {
  lines.upsert(identity, { patient: subject, streamId, offset, text: describe(entry) });
}

function onRemoval({ streamId, ranges }: RemovalNotice): void {
  for (const { firstOffset: from, endOffset: to } of ranges) {
    lines.deleteWhere((l) => l.streamId === streamId && l.offset >= from && l.offset < to);
  }
}

function work(client: Client, signal: AbortSignal): Promise<void> {
  const onError = (error: unknown): unknown => error instanceof Unavailable && new RetryLater();
  const options = { prefix: 'billing', codec, onRemoval, onError, maxAttempts: 3, signal };
  return client.consume('statements', project, options);
}
// cut-end

await using client = await testClient();
const stop = new AbortController();
const worker = work(client, stop.signal);
const [ada, ben] = ['patient/1', 'patient/2'];
const request = (subject: string, id: number): Request => ({ subject, requestId: `request-${id}` });

// A retried request is charged once, and the caller reads its own write.
const first = await submit(client, request(ada, 1), charge(9000, 'visit'));
assert.equal(await submit(client, request(ada, 1), charge(9000, 'visit')), first);
assert.deepEqual(await statement(client, ada, first), ['Office visit 9000']);

// An outage that outlasts maxAttempts parks nothing.
lines.failures = 4;
const delayed = await submit(client, request(ben, 2), charge(7000, 'visit'));
assert.deepEqual(await statement(client, ben, delayed), ['Office visit 7000']);

// An unknown code is parked. The patient's payment waits behind it, and other patients continue.
await submit(client, request(ada, 3), charge(4000, 'x-ray'));
const waiting = await submit(client, request(ada, 4), pay(13000));
const other = await submit(client, request(ben, 5), pay(7000));
assert.deepEqual(await statement(client, ben, other), ['Office visit 7000', 'Payment 7000']);
assert.deepEqual(lines.statement(ada), ['Office visit 9000']);
const [blocking] = (await client.blockingEvents('statements')).events;
assert.deepEqual([blocking?.state, blocking?.errorType], ['parked', 'RangeError']);

// After the fix, a replay delivers both events in order.
services.set('x-ray', 'X-ray');
await client.replayParked('statements');
const replayed = await statement(client, ada, waiting);
assert.deepEqual(replayed, ['Office visit 9000', 'X-ray 4000', 'Payment 13000']);

// An erasure deletes one patient's rows from the read model.
const erasure = await client.eraseSubject('ticket-1', ben);
assert.deepEqual(await statement(client, ben, erasure.position), []);
assert.deepEqual(lines.statement(ada), replayed);

stop.abort();
await worker;
console.log(replayed.join('\n'));

/**
 * An event-sourced service in TypeScript; with `--postgres`, on pg.
 * benches/src/experiment/everyday/service.rs describes its input and output. With `--helper`,
 * commands use an `Aggregate` and have request ids.
 */

import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { Client, type StreamId } from '@kimberlite/client';
import { Aggregate, EventCodec, executeAll, type Snapshot } from '@kimberlite/client/typed';
import { answerLines } from './empty.mjs';

const MAX_CALLERS = 32;
const PARTS = 8;
const EVENT_TYPE = 'deposited';
const AUDIT = "WITH a AS (INSERT INTO audit(who, stream) VALUES ('admin', $1))";
/** The tables and streams in which commands find their aggregates by subject. */
const SHARED: Partial<Record<string, string>> = { subject: 'shared', phi: 'phi' };

interface Stored {
  readonly type?: string | undefined;
  readonly data: Buffer;
}

interface Sums {
  events: number;
  amount: number;
}

class Totals {
  events = 0;
  amount = 0;

  add(events: Iterable<Stored>): void {
    for (const { type, data } of events) {
      this.events += 1;
      if (type === EVENT_TYPE) {
        this.amount += (JSON.parse(data.toString()) as { amount: number }).amount;
      }
    }
  }

  addSums({ events, amount }: Sums): void {
    this.events += events;
    this.amount += amount;
  }
}

interface Service {
  keep?(kind: string, aggregate: number): Promise<void>;
  commandOnAll?(totals: Totals, kind: string, aggregates: number[]): Promise<void>;
  command(totals: Totals, kind: string, aggregate: number, caller: number): Promise<void>;
  close(): Promise<unknown>;
}

/** The part of pg's client that is used here. Only the benchmark installs the package. */
interface Connection {
  connect(): Promise<void>;
  query(statement: { name: string; text: string; values: unknown[] }): Promise<{ rows: Stored[] }>;
  end(): Promise<void>;
}

interface Deposit {
  amount: number;
  currency: string;
  reference: string;
}

function deposit(aggregate: number, version: number): Deposit {
  const amount = (31 * aggregate + 7 * version) % 1000;
  const reference = (aggregate * 1000 + version).toString(16).padStart(16, '0');
  return { amount, currency: 'EUR', reference };
}

const body = (aggregate: number, version: number): Buffer =>
  Buffer.from(JSON.stringify(deposit(aggregate, version)));

const account = new Aggregate({
  codec: new EventCodec<{ type: typeof EVENT_TYPE; data: Deposit }>({ [EVENT_TYPE]: null }),
  initial: (): Sums => ({ events: 0, amount: 0 }),
  copy: (state) => ({ ...state }),
  evolve: (state, { data }) => {
    state.events += 1;
    state.amount += data.amount;
    return state;
  },
});

/** All callers share one client. */
async function kimberlite(address: string, authToken: string | undefined): Promise<Service> {
  const client = await Client.connect({ addresses: address.split(','), tenantId: 1, authToken });
  const ids = new Map((await client.streams()).map(({ name, streamId }) => [name, streamId]));
  const usesHelper = process.argv.includes('--helper');
  const snapshots = new Map<number, Snapshot<Sums>>();
  const streamOf = (kind: string, aggregate: number): StreamId | string => {
    const name = SHARED[kind] ?? `account-${aggregate}`;
    return kind === 'name' ? name : (ids.get(name) ?? assert.fail(`${name} is missing`));
  };
  /** Takes the aggregate's snapshot if it has one. */
  const optionsOf = (
    kind: string,
    aggregate: number,
  ): { subject: string | undefined; snapshot: Snapshot<Sums> | undefined } => {
    const snapshot = snapshots.get(aggregate);
    snapshots.delete(aggregate);
    return { subject: kind in SHARED ? `account/${aggregate}` : undefined, snapshot };
  };
  const decide = (
    totals: Totals,
    aggregate: number,
    state: Sums,
  ): { type: typeof EVENT_TYPE; data: Deposit }[] => {
    totals.addSums(state);
    return [{ type: EVENT_TYPE, data: deposit(aggregate, state.events) }];
  };
  return {
    async keep(kind, aggregate) {
      const options = optionsOf(kind, aggregate);
      snapshots.set(aggregate, await account.load(client, streamOf(kind, aggregate), options));
    },
    async commandOnAll(totals, kind, aggregates) {
      await executeAll(
        client,
        aggregates.map((number) => account.part(streamOf(kind, number), optionsOf(kind, number))),
        (states) =>
          aggregates.map((number, at) => decide(totals, number, states[at] ?? assert.fail())),
        { requestId: randomUUID() },
      );
    },
    async command(totals, kind, aggregate) {
      const stream = streamOf(kind, aggregate);
      if (usesHelper) {
        const options = { ...optionsOf(kind, aggregate), requestId: randomUUID() };
        await account.execute(client, stream, (state) => decide(totals, aggregate, state), options);
        return;
      }
      const subject = `account/${aggregate}`;
      const bySubject = kind in SHARED;
      const page = await client.readPage(stream, bySubject ? { subjects: [subject] } : {});
      totals.add(page);
      const event = { data: body(aggregate, page.length), type: EVENT_TYPE, subject };
      const unchanged = bySubject
        ? { conditions: [{ subject, sinceOffset: page.resumeOffset }] }
        : { expectedOffset: page.resumeOffset };
      await client.append(stream, [event], unchanged);
    },
    close: () => client.disconnect(),
  };
}

/** Each caller has a connection, on which pg prepares each named statement once. */
async function postgres(url: string): Promise<Service> {
  const pg = createRequire(import.meta.url)('pg') as { Client: new (url: string) => Connection };
  const connections = Array.from({ length: MAX_CALLERS }, () => new pg.Client(url));
  await Promise.all(connections.map((connection) => connection.connect()));
  const query = (
    caller: number,
    name: string,
    text: string,
    values: unknown[],
  ): Promise<{ rows: Stored[] }> =>
    (connections[caller] ?? assert.fail('too many callers')).query({ name, text, values });
  await Promise.all(connections.map((_, caller) => query(caller, 'warm up', 'TABLE warm_up', [])));
  const load = async (kind: string, aggregate: number, caller: number): Promise<Sums> => {
    const table = SHARED[kind] ?? 'accounts';
    const audit = kind === 'phi' ? AUDIT : '';
    const select = `${audit} SELECT type, data FROM ${table} WHERE stream = $1 ORDER BY version`;
    const state = new Totals();
    state.add((await query(caller, `load ${table}`, select, [`account/${aggregate}`])).rows);
    return state;
  };
  const kept = new Map<number, Sums>();
  return {
    async keep(kind, aggregate) {
      kept.set(aggregate, await load(kind, aggregate, 0));
    },
    async command(totals, kind, aggregate, caller) {
      const state = kept.get(aggregate) ?? (await load(kind, aggregate, caller));
      kept.delete(aggregate);
      totals.addSums(state);
      const table = SHARED[kind] ?? 'accounts';
      const insert = `INSERT INTO ${table} VALUES (DEFAULT, $1, $2, '${EVENT_TYPE}', $3)`;
      const values = [`account/${aggregate}`, state.events, body(aggregate, state.events)];
      await query(caller, `append ${table}`, insert, values);
    },
    close: () => Promise.all(connections.map((connection) => connection.end())),
  };
}

async function respond(
  service: Service,
  kind: string,
  count: number,
  aggregates: string[],
): Promise<string> {
  const totals = new Totals();
  const work = async (_: unknown, caller: number): Promise<void> => {
    for (let index = caller; index < aggregates.length; index += count) {
      await service.command(totals, kind, Number(aggregates[index]), caller);
    }
  };
  await Promise.all(Array.from({ length: count }, work));
  return `${totals.events} ${totals.amount}`;
}

/** Responds to `keep` and `all`, which have one caller. */
async function respondInOrder(service: Service, verb: string, words: string[]): Promise<string> {
  const [kind = '', , ...rest] = words;
  const aggregates = rest.map(Number);
  const totals = new Totals();
  if (verb === 'keep') {
    assert(service.keep !== undefined, 'this service keeps no states');
    for (const aggregate of aggregates) {
      await service.keep(kind, aggregate);
    }
  } else {
    assert(service.commandOnAll !== undefined, 'this service has no commands on several');
    for (let start = 0; start < aggregates.length; start += PARTS) {
      await service.commandOnAll(totals, kind, aggregates.slice(start, start + PARTS));
    }
  }
  return `${totals.events} ${totals.amount}`;
}

let opened: Service | undefined;

await answerLines(async ([kind = '', first = '', ...rest]) => {
  if (opened !== undefined) {
    return kind === 'keep' || kind === 'all'
      ? respondInOrder(opened, kind, [first, ...rest])
      : respond(opened, kind, Number(first), rest);
  }
  const database = process.argv.includes('--postgres') ? postgres : kimberlite;
  opened = await database(first, rest[0]);
  return 0;
});
await opened?.close();

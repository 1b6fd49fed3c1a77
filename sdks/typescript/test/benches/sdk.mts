/**
 * Does the same work as benches/src/bin/throughput.rs, with this SDK: one task for each line of
 * standard input.
 */

import {
  Batch,
  Client,
  DataClass,
  type NewEvent,
  type Page,
  type PageOptions,
  type StreamId,
} from '@kimberlite/client';
import { answerLines, collect } from './empty.mjs';

const EVENT_BYTES = 100;
const ONE = [Buffer.alloc(EVENT_BYTES, 'x')];
const IN_FLIGHT = 64;

let plain: Buffer[] | undefined;
let typed: NewEvent[] | undefined;
let reused: Batch | undefined;

/** Batches are built on first use, so that they do not count toward the cold start. */
const plainEvents = (): Buffer[] =>
  (plain ??= Array.from({ length: 1000 }, () => Buffer.alloc(EVENT_BYTES)));
const typedEvents = (): NewEvent[] =>
  (typed ??= plainEvents().map((data, index) => ({
    data,
    type: 'visit.recorded',
    subject: `patient/${index}`,
  })));

class Work {
  private readonly held: Page[] = [];

  private constructor(
    private readonly client: Client,
    private readonly stream: StreamId,
    private readonly sql: string,
  ) {}

  static async open(address: string, authToken?: string, name = 'events'): Promise<Work> {
    const client = await Client.connect({ addresses: [address], tenantId: 1, authToken });
    const stream = await client.createStream(name, DataClass.NonPHI);
    return new Work(client, stream, `SELECT id, timestamp, data FROM ${name}`);
  }

  async close(): Promise<void> {
    await this.client.disconnect();
  }

  async append(events: readonly (Buffer | NewEvent)[] | Batch, batches: number): Promise<number> {
    for (let batch = 0; batch < batches; batch += 1) {
      await this.client.append(this.stream, events);
    }
    return batches * events.length;
  }

  /** Reads pages as columns. */
  async pages(options: PageOptions): Promise<number> {
    let done = 0;
    for await (const page of this.client.pages(this.stream, options)) {
      done += page.data.length / EVENT_BYTES;
    }
    return done;
  }

  /** Reads events as objects, each with its own buffer. */
  async events(): Promise<number> {
    let done = 0;
    for await (const page of this.client.pages(this.stream)) {
      done += page.events.length;
    }
    return done;
  }

  async query(): Promise<number> {
    let done = 0;
    const cursor = await this.client.queryCursor(this.sql);
    for (let rows = await cursor.nextRows(); rows !== undefined; rows = await cursor.nextRows()) {
      done += rows.length;
    }
    return done;
  }

  async latency(what: string, count: number): Promise<string> {
    const call = (): Promise<unknown> =>
      what === 'append'
        ? this.client.append(this.stream, ONE)
        : this.client.read(this.stream, { maxEvents: 1 });
    const times = new Float64Array(count);
    for (let index = -count / 10; index < count; index += 1) {
      const start = performance.now();
      await call();
      if (index >= 0) {
        times[index] = performance.now() - start;
      }
    }
    times.sort();
    const at = (share: number): string =>
      ((times[Math.floor((count - 1) * share)] ?? 0) * 1000).toFixed(3);
    return `${at(0.5)} ${at(0.99)}`;
  }

  /**
   * Measures how late a timer of one millisecond fires during continuous appends: p50 and p99, in
   * µs.
   */
  async lag(milliseconds: number): Promise<string> {
    const { monitorEventLoopDelay } = await import('node:perf_hooks');
    const end = performance.now() + milliseconds;
    const appends = Array.from({ length: IN_FLIGHT }, async () => {
      while (performance.now() < end) {
        await this.client.append(this.stream, ONE);
      }
    });
    const delay = monitorEventLoopDelay({ resolution: 1 });
    delay.enable();
    await new Promise((resolve) => setTimeout(resolve, milliseconds));
    delay.disable();
    await Promise.all(appends);
    const late = (percentile: number): string =>
      (delay.percentile(percentile) / 1000 - 1000).toFixed(1);
    return `${late(50)} ${late(99)}`;
  }

  async hold(): Promise<number> {
    for await (const page of this.client.pages(this.stream, { zeroCopy: true })) {
      this.held.push(page);
    }
    collect();
    return this.held.reduce((count, page) => count + page.length, 0);
  }

  async rate(what: string, batches: number, callers = 1): Promise<number> {
    const start = performance.now();
    const work: Record<string, () => Promise<number>> = {
      append: () => this.append(plainEvents(), batches),
      typed: () => this.append(typedEvents(), batches),
      reused: () => this.append((reused ??= new Batch(typedEvents())), batches),
      borrowed: () => this.pages({ borrow: true }),
      zero: () => this.pages({ zeroCopy: true, borrow: true }),
      events: () => this.events(),
      pages: () => this.pages({}),
      query: () => this.query(),
    };
    const transfer = async (): Promise<number> => (await work[what]?.()) ?? Number.NaN;
    const done = await Promise.all(Array.from({ length: callers }, transfer));
    return done.reduce((sum, events) => sum + events) / ((performance.now() - start) / 1000);
  }
}

let work: Work | undefined;

await answerLines(async ([what = '', first = '', second, third]) => {
  if (what === 'open') {
    await work?.close();
    work = await Work.open(first, second === '-' ? undefined : second, third);
    return 0;
  }
  work ??= await Work.open('memory:');
  if (what === 'hold') {
    return work.hold();
  }
  if (what === 'four') {
    return work.rate(first, Number(second), 4);
  }
  if (what === 'lag') {
    return work.lag(Number(first));
  }
  return what === 'latency' ? work.latency(first, Number(second)) : work.rate(what, Number(first));
});
// Open WebSockets would keep the process alive.
await work?.close();

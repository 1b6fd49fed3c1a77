/**
 * What both packages must do while a test library has stopped time, and with the values of its
 * realm. Nothing here uses a timer, so a wait that depends on one never ends.
 */

import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import type * as Sdk from '@kimberlite/client';
import type * as Typed from '@kimberlite/client/typed';

export interface Subject {
  readonly sdk: typeof Sdk;
  readonly typed: typeof Typed;
  readonly options: Sdk.ConnectOptions;
}

type Case = (client: Sdk.Client, stream: string, subject: Subject) => Promise<void>;

const texts = (count: number): string[] => Array.from({ length: count }, (_, n) => String(n));

const CASES: Readonly<Record<string, Case>> = {
  async 'a subscription delivers a backlog and live events, and times out'(client, stream) {
    await client.append(stream, texts(2_000));
    const subscription = await client.subscribe(stream);
    for await (const event of subscription) {
      if (event.offset === 1_999) break;
    }
    assert.equal((await subscription.nextEvents({ timeoutMs: 20 })).length, 0);
    const [live] = await Promise.all([subscription.nextEvents(), client.append(stream, ['é'])]);
    assert.equal(live[0]?.toJSON().data, 'é');
  },

  async 'more results than one turn delivers all arrive'(client, stream) {
    const offsets = await Promise.all(texts(600).map((text) => client.append(stream, [text])));
    assert.equal(new Set(offsets).size, 600);
  },

  async 'buffered events do not outlive a lease'(client, stream) {
    await client.append(stream, texts(600));
    const idle = await client.subscribe(stream, { fromOffset: 600 });
    const reader = await client.reader(stream, { prefix: stream });
    const consume = async (): Promise<void> => {
      for await (const { offset } of reader) {
        if (offset === 0) await client.deleteReader(stream);
        assert.ok(offset < 599, 'the whole buffer was delivered');
        await idle.nextEvents({ timeoutMs: 100 });
      }
    };
    await assert.rejects(consume(), { code: 'READER_TAKEN' });
  },

  async 'a command on a wrapped client is retried after conflicts'(client, stream, { typed }) {
    const codec = new typed.EventCodec<{ type: 'seen'; data: { at: Date } }>(
      { seen: null },
      { fields: { seen: { at: 'date' } } },
    );
    const counter = new typed.Aggregate({ codec, initial: () => 0, evolve: (count) => count + 1 });
    const wrapped = new Proxy(client, {
      get: (target, name) => (Reflect.get(target, name) as () => unknown).bind(target),
    });
    const seen = { type: 'seen', data: { at: runInNewContext('new Date(5)') as Date } } as const;
    const { state } = await counter.execute(wrapped, stream, async (count) => {
      if (count < 8) await client.append(stream, [codec.encode(seen)]);
      return [seen];
    });
    assert.equal(state, 9);
  },

  async 'values of this and of another realm are recognized'(client, stream, { sdk }) {
    const source = '[new Uint8Array([1, 2]), new Date(5), new Map([[1, 2]]), new Set([1])]';
    const local = [new Uint8Array([1, 2]), new Date(5), new Map([[1, 2]]), new Set([1])];
    for (const values of [local, runInNewContext(source) as unknown[]]) {
      const [data, time, ...collections] = values as [Uint8Array, Date, ...object[]];
      const fromOffset = await client.append(stream, [data]);
      await client.append(stream, [{ data, time }]);
      const events = await client.read(stream, { fromOffset });
      assert.equal(events.map((event) => event.data.toString('hex')).join(), '0102,0102');
      assert.equal(events[1]?.time?.getTime(), 5);
      const sql = 'SELECT ?1 AS b, ?1 AS b, ?2 AS t';
      const [row] = await client.query<{ b: Buffer; t: string }>(sql, [data, time]);
      assert.equal(`${row?.b.toString('hex')} ${row?.t}`, '0102 1970-01-01T00:00:00.005Z');
      await assert.rejects(client.append(stream, data as never), /one event into an array/);
      for (const lost of collections) {
        const event = { data, metadata: { lost } };
        await assert.rejects(client.append(stream, [event]), /a value that JSON can hold/);
      }
    }
    await assert.rejects(client.disconnect(runInNewContext('({ timeout: 1 })') as object), /Ms/);
    const stop = new AbortController();
    const waiting = (await client.follow({ from: 'now' })).nextEvents({ signal: stop.signal });
    stop.abort();
    await assert.rejects(waiting, sdk.CancelledError);
  },

  async 'a worker retries, and aborts a handler at its deadline'(client, stream, { sdk }) {
    // `@kimberlite/wasm` has no workers.
    if (!('RetryLater' in sdk)) return;
    await client.append(stream, ['a']);
    const stop = new AbortController();
    let calls = 0;
    const handle = async (_: unknown, { signal }: Sdk.HandlerContext): Promise<void> => {
      calls += 1;
      if (calls === 1) throw new sdk.RetryLater();
      await new Promise((resolve) => {
        signal.addEventListener('abort', resolve);
      });
      stop.abort();
    };
    const options = { prefix: stream, backoffMs: 1, handlerTimeoutMs: 500, signal: stop.signal };
    await client.consume(stream, handle, options);
    assert.equal(calls, 2);
  },
};

/** Each case by name, on a client and a stream of its own. */
export const contract = Object.entries(CASES).map(([name, body]) => ({
  name,
  async run(subject: Subject): Promise<void> {
    const client = await subject.sdk.Client.connect(subject.options);
    try {
      const stream = `s${Math.random().toString(36).slice(2)}`;
      await client.createStream(stream, subject.sdk.DataClass.NonPHI);
      await body(client, stream, subject);
    } finally {
      await client.disconnect();
    }
  },
}));

/** Tracing with the OpenTelemetry SDK, against the cases that all SDKs share. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import './addon.mjs';
import { type Client, DataClass, KimberliteError, Limit } from '@kimberlite/client';
import { instrument, writerContext } from '@kimberlite/client/opentelemetry';
import { testClient } from '@kimberlite/client/testing';
import { SpanKind, SpanStatusCode, context, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import * as sdk from '@opentelemetry/sdk-trace';
import { test } from '../test/harness.mjs';

type Pairs = [string, string][];
const read = (path: string): string => readFileSync(new URL(path, import.meta.url), 'utf8');
const cases = JSON.parse(read('../../../test-fixtures/tracing.json')) as {
  spans: string[];
} & Record<'statements' | 'metadata' | 'trace_ids' | 'addresses', Pairs>;

context.setGlobalContextManager(new AsyncLocalStorageContextManager());
const exporter = new sdk.InMemorySpanExporter();
const spanProcessors = [new sdk.SimpleSpanProcessor({ exporter })];
const tracerProvider = new sdk.TracerProvider({ spanProcessors });

async function tracedClient(): Promise<Client> {
  const client = await testClient(7);
  instrument(client, { tracerProvider, propagate: true });
  exporter.reset();
  return client;
}

const lastSpan = (): sdk.ReadableSpan => exporter.getFinishedSpans().at(-1) ?? assert.fail();

function lastTraceparent(): string {
  const { traceId, spanId, traceFlags } = lastSpan().spanContext();
  return `00-${traceId}-${spanId}-0${traceFlags}`;
}

async function tour(client: Client): Promise<void> {
  const streamId = await client.createStream('secret', DataClass.NonPHI);
  await client.append(streamId, ['secret', 'secret']);
  const { position } = await client.transact([{ streamId, events: ['secret'] }]);
  await client.read(streamId);
  for await (const event of client.events(streamId)) {
    assert.ok(event.metadata);
  }
  await client.queryAt("SELECT 'secret', ?", ['secret'], { position });
  (await client.queryCursor('SELECT 1')).close();
  await assert.rejects(client.query("SELECT FROM 'a' 'b' 'secret'"));
  (await client.subscribe(streamId)).close();
  (await client.follow()).close();
  const reader = await client.reader('secret');
  await reader.commit((await reader.nextEvents())[0] ?? assert.fail());
  reader.close();
  await client.readers();
  await client.deleteReader('secret');
  await client.streams();
  await client.streamInfo(streamId);
  await client.streamInfo('secret');
  await client.openProducer();
  await client.verify(streamId);
  await client.verifyLocally(streamId);
  await client.createTenant(8);
  await client.tenants();
  await client.deleteTenant(8);
  await client.placeHold('secret', { subject: 'secret', inAdvance: true });
}

test("a view's calls are children of the active span, with the shared attributes", async () => {
  await using client = await tracedClient();
  const request = tracerProvider.getTracer('test').startSpan('request');
  await context.with(trace.setSpan(context.active(), request), () =>
    tour(client.actingFor('secret')),
  );
  const lines = exporter.getFinishedSpans().map((span) => {
    const {
      'db.system.name': system,
      'db.namespace': tenant,
      'db.operation.name': name,
      ...own
    } = span.attributes;
    assert.deepEqual([system, tenant, name], ['kimberlite', '7', span.name]);
    assert.deepEqual([span.kind, span.events], [SpanKind.CLIENT, []]);
    assert.equal(span.parentSpanContext?.spanId, request.spanContext().spanId);
    assert.deepEqual(span.status, {
      code: SpanStatusCode['error.type' in own ? 'ERROR' : 'UNSET'],
    });
    const pairs = Object.entries(own).map(([key, value]) => `${key}=${value as string}`);
    return [span.name, ...pairs.sort()].join(' ');
  });
  assert.deepEqual(lines, cases.spans);
});

test('literals are masked, and only servers have an address', async () => {
  await using client = await tracedClient();
  const truncated = [`SELECT '${"''s".repeat(9000)}', 1`, 'SELECT ?'] as const;
  for (const [sql, masked] of [...cases.statements, truncated]) {
    await Promise.allSettled([client.query(sql)]);
    assert.equal(lastSpan().attributes['db.query.text'] ?? '', masked);
  }
  const traceable = Reflect.get(client, Symbol.for('kimberlite.traceable')) as () => object;
  for (const [address, server] of cases.addresses) {
    Object.assign(traceable.call(client), { addresses: [address] });
    instrument(client, { tracerProvider });
    await client.streams();
    const { 'server.address': host, 'server.port': port } = lastSpan().attributes;
    assert.equal(([host, port] as string[]).join(' ').trim(), server);
  }
});

test('the context is added to metadata only where it fits', async () => {
  await using client = await tracedClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const head = `{"a":"é${'x'.repeat(Limit.METADATA_BYTES - 82)}`;
  const pairs: Pairs = [
    ...cases.metadata,
    [`${head}"}`, `${head}","traceparent":"@"}`],
    [`${head}x"}`, `${head}x"}`],
  ];
  const events = pairs.map(([metadataJson]) => ({ data: 'd', subject: 's', metadataJson }));
  await client.append(stream, [...events, { data: 'd', subject: 's', eventId: '1' }]);
  const expected = pairs.map(([, stored]) => stored.replace('@', lastTraceparent()));
  assert.deepEqual(
    (await client.read(stream)).map((e) => [e.data.toString(), e.subject, e.metadataJson]),
    [...expected, expected[0]].map((stored) => ['d', 's', stored]),
  );
  const half = new Uint8Array(Limit.EVENT_BYTES);
  assert.equal(await client.append(stream, [half, half]), pairs.length + 1);
});

test("only a valid top-level traceparent is the writer's context", async () => {
  await using client = await testClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  await client.append(
    stream,
    cases.trace_ids.map(([metadataJson]) => ({ data: '', metadataJson })),
  );
  assert.deepEqual(
    (await client.read(stream)).map((e) => trace.getSpanContext(writerContext(e))?.traceId ?? ''),
    cases.trace_ids.map(([, traceId]) => traceId),
  );
});

test('idempotent writes have a context, unlike keyed, unsampled and unpropagated ones', async () => {
  await using client = await tracedClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const key = { producerId: await client.openProducer(), sequence: 1 };
  for (let attempt = 0; attempt < 2; attempt += 1) {
    await client.append(stream, [{ data: '', eventId: '1' }], { idempotent: true });
    await client.append(stream, ['keyed'], { key });
  }
  instrument(client, { tracerProvider });
  await client.append(stream, ['default']);
  const never = new sdk.TracerProvider({ sampler: new sdk.AlwaysOffSampler() });
  instrument(client, { tracerProvider: never, propagate: true });
  await client.append(stream, ['unsampled']);
  const stored = (await client.read(stream)).map((event) => Object.keys(event.metadata ?? {}));
  assert.deepEqual(stored, [['traceparent'], [], [], []]);
});

test("a retry with a key repeats the first attempt's context", async () => {
  await using client = await tracedClient();
  const stream = await client.createStream('s', DataClass.NonPHI);
  const events = [new Uint8Array(1 << 20)];
  // An append can finish before its cancellation.
  for (let attempt = 0; attempt < 200; attempt += 1) {
    const stop = new AbortController();
    const append = client.append(stream, events, { signal: stop.signal });
    stop.abort();
    const outcome = await append.catch((error: unknown) => error);
    if (outcome instanceof KimberliteError && outcome.appendKey !== undefined) {
      assert.equal(lastSpan().attributes['error.type'], 'CANCELLED');
      const traceparent = lastTraceparent();
      const fromOffset = await client.append(stream, events, { key: outcome.appendKey });
      assert.deepEqual((await client.read(stream, { fromOffset }))[0]?.metadata, { traceparent });
      return;
    }
  }
  assert.fail('no append had an unknown outcome');
});

test('the main entry point loads no tracing', () => {
  assert.doesNotMatch(read('../dist/index.js'), /@opentelemetry|startSpan/);
});

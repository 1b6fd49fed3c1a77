/** The scenario driver's calls, each through the SDK's public API. */

import {
  Client,
  type ConsumedEvent,
  type FollowedEvent,
  type Moment,
  NamedReader,
  type NewEvent,
  type ParsedEvent,
  type RangeOptions,
  type RemovalNotice,
  type StreamEvent,
  type StreamId,
  type Subscription,
  type WriteOptions,
  fromCloudEvents,
  toCloudEvent,
} from '@kimberlite/client';
// The browser's package has no workers, and so lacks their signals.
import * as sdk from '@kimberlite/client';
import { aggregate } from './aggregate.mjs';
import { callAdmin } from './generated-admin.mjs';
import { appendOptions, readOptions, subscribeOptions } from './generated-options.mjs';
import { type Arguments, Float } from './values.mjs';

const NS_IN_MS = 1_000_000n;

/** The clients and subscriptions by handle. */
const handles: (Client | Subscription)[] = [];
/** The events that `next_page` has returned from each subscription. */
const delivered: StreamEvent[][] = [];

export async function call(op: string, a: Arguments): Promise<unknown> {
  const client = handles[a.number('client')] as Client;
  const source = handles[a.number('subscription')] as Subscription;
  const earlier = delivered[a.number('subscription')] ?? [];
  switch (op) {
    case 'connect':
    case 'acting_for':
    case 'subscribe':
    case 'follow':
    case 'reader':
      handles[a.number('handle')] = await open(client, op, a);
      delivered[a.number('handle')] = [];
      return [];
    case 'close_client':
      await client.disconnect();
      return [];
    case 'close_subscription':
      source.close();
      return [];
    case 'commit':
      if (!(source instanceof NamedReader)) throw new TypeError('commit needs a named reader');
      await source.commit(earlier[a.number('event')] as FollowedEvent, a.call);
      return [];
    case 'place':
      return [source.place.position, source.place.streamId, source.place.offset];
    case 'next_page': {
      const events = await source.nextEvents(a.call);
      earlier.push(...events);
      return [stored(events, a), source.state];
    }
    case 'take': {
      const [events, ends]: [StreamEvent[], boolean[]] = [[], []];
      for await (const event of source) {
        ends.push(source.atTransactionEnd);
        if (events.push(event) === a.number('wanted')) break;
      }
      return [stored(events, a), ends, source.state];
    }
    default:
      return callClient(client, op, a);
  }
}

async function open(client: Client, op: string, a: Arguments): Promise<Client | Subscription> {
  if (op === 'connect') {
    const addresses = a.all['addresses'] as string[];
    const identity = { tenantId: a.number('tenant'), authToken: a.text('token') };
    return Client.connect({ addresses, ...identity, ...a.options('options') });
  }
  if (op === 'acting_for') {
    return client.actingFor(a.text('user'), { purpose: a.text('purpose') });
  }
  const options = { ...subscribeOptions(a), ...a.options('filter') };
  const [position, offset] = [a.number('from_position'), a.number('from_offset')];
  if (op === 'subscribe') {
    return client.subscribe(a.stream('stream'), { ...options, fromOffset: offset });
  }
  const from = a.flag('from_now') ? 'now' : position;
  if (op === 'reader') {
    return client.reader(a.text('name'), { ...options, from });
  }
  const place = { position, streamId: a.stream('from_stream'), offset };
  return client.follow({ ...options, from: a.number('from_stream') + offset > 0 ? place : from });
}

/** The calls that open and close nothing. */
async function callClient(client: Client, op: string, a: Arguments): Promise<unknown> {
  const stream = a.stream('stream');
  switch (op) {
    case 'create_stream': {
      const options = { ...a.call, exactName: a.flag('exact_name') };
      return [await client.createStream(a.text('name'), a.dataClass('data_class'), options)];
    }
    case 'append': {
      const options = { ...writeOptions(a), expectedOffset: a.number('expected_offset') };
      const target = a.has('stream_name') ? a.text('stream_name') : stream;
      const r = await client.appendResult(target, newEvents(a), options);
      return [r.firstOffset, r.count, r.timestampNs, r.position, r.repeated];
    }
    case 'transact': {
      const appends = a.records('appends').map((one) => ({
        streamId: one.nameOrId(),
        events: newEvents(one),
        expectedOffset: one.number('expected_offset'),
      }));
      const unchanged = a
        .records('unchanged')
        .map((one) => ({ streamId: one.nameOrId(), expectedOffset: one.number('offset') }));
      const r = await client.transact(appends, { ...writeOptions(a), unchanged });
      return [r.firstOffsets, r.repeated, r.timestampNs, r.position];
    }
    case 'read': {
      const limits = { maxEvents: a.number('max_events'), maxBytes: a.number('max_bytes') };
      const options = { ...range(a), ...limits, minPosition: a.number('min_position') };
      const page = await client.readPage(stream, options);
      return [stored(page.events, a), page.resumeOffset, page.streamEndOffset];
    }
    case 'read_all': {
      const options = { ...range(a), pageEvents: a.number('max_events') };
      const events: StreamEvent[] = [];
      for await (const event of client.events(stream, options)) events.push(event);
      return [stored(events, a)];
    }
    case 'from_cloud_events':
      return [fromCloudEvents(a.text('json')).map(contents)];
    case 'to_cloud_events':
      return [(await client.read(stream, a.call)).map((e) => toCloudEvent(e, a.text('source')))];
    case 'stream_info': {
      const s = await client.streamInfo(a.has('name') ? a.text('name') : stream, a.call);
      const identity = [s.streamId, s.name, s.dataClass];
      return [...identity, s.nextOffset, s.dataBytes, s.createdNs, s.lastTimestampNs, s.head];
    }
    case 'query':
      return query(client, a);
    case 'aggregate':
      return aggregate(client, a, call);
    case 'consume':
      return consume(client, a);
    default:
      return callAdmin(client, op, a);
  }
}

function range(a: Arguments): RangeOptions {
  return { ...readOptions(a), ...a.options('filter'), fromOffset: a.number('from_offset') };
}

function writeOptions(a: Arguments): WriteOptions<StreamId | string> {
  const key = { producerId: a.number('producer_id'), sequence: a.number('sequence') };
  const conditions = a.records('conditions').map((one) => ({
    subject: one.text('subject'),
    sinceOffset: one.number('offset'),
    streamId: one.nameOrId(),
  }));
  return { ...appendOptions(a), key: a.has('producer_id') ? key : undefined, conditions };
}

/** Events without attributes are plain bytes. */
function newEvents(a: Arguments): (Uint8Array | NewEvent)[] {
  return a.records('events').flatMap((one) => {
    const data = one.all['data'] as Uint8Array;
    const attributes = {
      type: one.text('type'),
      subject: one.text('subject'),
      eventId: one.text('event_id'),
      timeNs: one.has('time_ns') ? one.time('time_ns') : undefined,
      metadataJson: one.text('metadata'),
    };
    const isPlain = Object.values(attributes).every((value) => value === undefined);
    const event = isPlain ? data : { data, ...attributes };
    return Array.from({ length: one.number('copies') }, () => event);
  });
}

function contents(e: ParsedEvent): unknown[] {
  return [e.data, e.type, e.subject, e.eventId, e.timeNs, e.metadataJson];
}

function stored(events: readonly StreamEvent[], a: Arguments): unknown[] {
  return events.map((e) => {
    const source = [e.stream, e.position, e.writtenBy, e.actingFor, e.purpose];
    return a.flag('count_only') ? null : [contents(e), e.offset, e.timestampNs, ...source];
  });
}

async function query(client: Client, a: Arguments): Promise<unknown> {
  const times = a.numbers('times').map((ns) => new Date(Number(BigInt(ns) / NS_IN_MS)));
  const params = [...a.numbers('params'), ...times];
  const options = { ...a.call, minPosition: a.number('min_position'), readBigInts: true };
  const at = { position: a.number('at_position'), timestampNs: a.number('at_timestamp_ns') };
  const result = await (a.has('at_position') || a.has('at_timestamp_ns')
    ? client.queryAt(a.text('sql'), params, at as unknown as Moment, options)
    : client.query(a.text('sql'), params, options));
  const rows = result.tuples.map((row) =>
    row.map((v) => (typeof v === 'number' ? new Float(v) : v)),
  );
  // The conversion that the README recommends for the column.
  const read = times.length > 0 ? result.tuples.map(([s]) => new Date(Number(s) * 1000)) : [];
  const columns = result.columns.map((column) => column.name);
  return [rows, columns, result.position, read.map((time) => BigInt(time.getTime()) * NS_IN_MS)];
}

async function consume(client: Client, a: Arguments): Promise<unknown> {
  const [stop, failing] = [new AbortController(), a.numbers('fail_offsets')];
  const [batches, removed]: [ConsumedEvent[][], number[][]] = [[], []];
  const Failure = { retry_later: sdk.RetryLater, park: sdk.ParkEvent }[a.text('signal')] ?? Error;
  let left = a.number('wanted');
  const handle = (events: ConsumedEvent[]): void => {
    if (--left === 0) stop.abort();
    batches.push(events);
    const index = failing.findIndex((offset) => events.some((event) => event.offset === offset));
    if (index >= 0) {
      failing.splice(index, 1);
      throw new Failure('the scenario fails this call');
    }
  };
  const onRemoval = ({ ranges }: RemovalNotice): void => {
    if (--left === 0) stop.abort();
    removed.push(...ranges.map((one) => [one.firstOffset, one.endOffset]));
  };
  const options = {
    ...a.call,
    ...a.options('filter'),
    onRemoval: a.flag('removals') ? onRemoval : undefined,
    signal: stop.signal,
    partitions: a.number('partitions'),
    maxAttempts: a.number('max_attempts'),
    backoffMs: a.number('backoff_ms'),
    maxBackoffMs: a.number('max_backoff_ms'),
    handlerTimeoutMs: a.number('handler_timeout_ms'),
    batchSize: a.number('batch_size'),
    acceptGap: a.flag('accept_gap'),
    unorderedStreams: a.flag('unordered_streams'),
  };
  const handleOne = (event: ConsumedEvent): void => {
    handle([event]);
  };
  await (options.batchSize > 0
    ? client.consumeBatches(a.text('name'), handle, options)
    : client.consume(a.text('name'), handleOne, options));
  const [events, sizes] = [batches.flat(), batches.map((batch) => batch.length)];
  return [events.map((e) => e.offset), removed, sizes, events.map((e) => e.identity)];
}

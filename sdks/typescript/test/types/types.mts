/** Code that the compiler must accept or reject. What it must reject follows `@ts-expect-error`. */

import {
  Client,
  DataClass,
  type Offset,
  type QueryResult,
  type Row,
  StreamId,
  StreamNotFoundError,
  type Value,
  fromCloudEvents,
} from '@kimberlite/client';

type Equal<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

/** Compiles only if the type is exactly the specified one. */
function expectType<Wanted>() {
  return <Given,>(
    _value: Given,
    ..._same: Equal<Given, Wanted> extends true ? [] : [never]
  ): void => undefined;
}

const client = await Client.connect({ addresses: ['memory:'], tenantId: 1, timeoutMs: 5 });
const stream = await client.createStream('events', DataClass.PHI);
expectType<StreamId>()(stream);
expectType<Offset>()(await client.append(stream, ['text', Buffer.from('bytes')]));

// Rows have the specified type, or by default any SQL value.
interface Dose {
  drug: string;
  mg: number;
}
const doses = await client.query<Dose>('SELECT 1');
expectType<QueryResult<Dose>>()(doses);
expectType<string | undefined>()(doses[0]?.drug);
expectType<QueryResult<Row>>()(await client.query('SELECT 1'));
expectType<Value[][]>()(doses.tuples);
for await (const dose of await client.queryCursor<Dose>('SELECT 1')) {
  expectType<number>()(dose.mg);
}
for await (const event of client.events(stream)) {
  expectType<Buffer>()(event.data);
}
// @ts-expect-error -- the row type has no such column.
export const weight = doses[0]?.weight;
// @ts-expect-error -- a row is an object, not a value.
void client.query<number>('SELECT 1');

// Events with attributes mix with plain data, and events that were read or parsed can be appended.
declare const dose: Dose;
void client.append(stream, ['text', { data: 'text', type: 't', time: new Date(), metadata: dose }]);
void client.append(stream, [...(await client.readPage(stream)), ...fromCloudEvents('[]')]);
expectType<bigint | undefined>()((await client.read(stream))[0]?.timeNs);
// @ts-expect-error -- an event needs data.
void client.append(stream, [{ type: 't' }]);
// @ts-expect-error -- a number of milliseconds is not a time.
void client.append(stream, [{ data: '', time: Date.now() }]);
// @ts-expect-error -- text belongs in metadataJson.
void client.append(stream, [{ data: '', metadata: '{}' }]);

// Followers know where their events are; lists of a filter are arrays.
const reader = await client.actingFor('ann').reader('billing', { from: 'now' });
for await (const event of reader) {
  expectType<string>()(event.stream);
  void reader.commit(event);
  void client.follow({ from: event.nextPlace });
  void client.transact([{ streamId: event.streamId, events: [event] }]);
}
for (const event of await client.read(stream)) {
  // @ts-expect-error -- an event of a plain read has no place.
  void reader.commit(event);
}
// @ts-expect-error -- a single type is not a list.
void client.read(stream, { types: 'visit.created' });
// @ts-expect-error -- a condition needs an offset.
void client.transact([], { unchanged: [{ streamId: stream }] });

// A stream's id is not interchangeable with other numbers.
void client.read(StreamId(7));
// @ts-expect-error -- an offset is not the id of a stream.
void client.read(await client.append(stream, ['x']));
// @ts-expect-error -- a class is one of DataClass.
void client.createStream('events', 7);
// @ts-expect-error -- a single event is not a list.
void client.append(stream, 'one');
// @ts-expect-error -- SQL has no undefined.
void client.query('SELECT ?', [undefined]);
// @ts-expect-error -- a list is not one value.
void client.query('SELECT ?', [[1, 2]]);
void client.query('SELECT ?, ?, ?', [new Date(), new Float64Array(2), new ArrayBuffer(8)]);
// @ts-expect-error -- a query of the past needs a moment.
void client.queryAt('SELECT 1', [], {});
// @ts-expect-error -- there can be only one moment.
void client.queryAt('SELECT 1', [], { position: 1, timestampNs: 1n });
// @ts-expect-error -- options have units in their names.
void client.read(stream, { timeout: 5 });
// @ts-expect-error -- addresses are a list.
void Client.connect({ addresses: 'memory:', tenantId: 1 });
// @ts-expect-error -- clients are created with connect.
export const made = new Client();

// Errors can be distinguished by class and by code.
const error: unknown = undefined;
if (error instanceof StreamNotFoundError) {
  expectType<'STREAM_NOT_FOUND'>()(error.code);
}

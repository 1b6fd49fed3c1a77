/**
 * Runs an aggregate's calls through the public methods of a client that may override them. The
 * library names each call, and is told its outcome. `aggregate/relay` in the client crate
 * describes the records.
 *
 * @internal
 */

import type { Step, Stepped, Transacted } from './aggregate-step.js';
import { dataClassOf, u64 } from './arguments.js';
import { TextEncoder } from './builtins.js';
import { later } from './clock.js';
import { KimberliteError } from './error-base.js';
import type { StreamEvent } from './events.js';
import {
  AGGREGATE_CHECKED_BYTES,
  AGGREGATE_RELAY_CALL,
  AGGREGATE_TRANSACT_CALL,
} from './generated-abi.js';
import { type DataClass, InvalidArgumentError } from './generated.js';
import type { StreamId } from './ids.js';
import type { U64 } from './native.js';
import { metadataOf } from './new-events.js';
import type { Page } from './page.js';
import { Invocation, type RecordReader } from './records.js';
import type { QueryResult } from './rows.js';
import type {
  AppendOptions,
  AppendResult,
  CallOptions,
  Data,
  NewEvent,
  Params,
  ReadOptions,
  StreamAppend,
  StreamInfo,
  TransactOptions,
  TransactResult,
} from './types.js';

/** The methods of a client that an aggregate calls. */
interface PublicCalls {
  read(stream: StreamId | string, options: ReadOptions): Promise<StreamEvent[]>;
  readPage(stream: StreamId | string, options: ReadOptions): Promise<Page>;
  query(sql: string, params: Params, options: CallOptions): Promise<QueryResult<unknown>>;
  appendResult(
    stream: StreamId | string,
    events: NewEvent[],
    options: AppendOptions,
  ): Promise<AppendResult>;
  streamInfo(stream: string, options: CallOptions): Promise<StreamInfo>;
  createStream(name: string, dataClass: DataClass, options: CallOptions): Promise<StreamId>;
  transact(appends: StreamAppend[], options: TransactOptions): Promise<TransactResult>;
}

/** The fields of a call's result, and its page if the step may return it. */
interface Outcome {
  readonly fields: readonly (U64 | boolean | Uint8Array)[];
  readonly page?: Page;
}

type Call<T> = (client: PublicCalls, context: T, response: RecordReader) => Promise<Outcome>;

/** A call that needs only the deadline and the signal. */
type PlainCall = Call<{ readonly options: CallOptions }>;

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

const bytesOf = (data: Data): Uint8Array => (typeof data === 'string' ? utf8(data) : data);

const checkedPart = (data: Data): Uint8Array => bytesOf(data).subarray(0, AGGREGATE_CHECKED_BYTES);

function eventFields(events: readonly StreamEvent[]): Uint8Array[] {
  const data = new Uint8Array(events.length * AGGREGATE_CHECKED_BYTES);
  let text = '';
  let end = 0;
  for (const event of events) {
    const { offset, timestampNs, type, subject, eventId, metadataJson, stream } = event;
    const part = checkedPart(event.data);
    data.set(part, end);
    end += part.length;
    const source = [event.position ?? 0, stream, event.streamId ?? 0];
    const values = [offset, timestampNs, type, subject, eventId, metadataJson, ...source];
    text += `${values.join('\0')}\0${part.length}\0`;
  }
  return [utf8(text), data.subarray(0, end)];
}

const read: Call<Step> = async (client, { stream, subject, options }, response) => {
  const onlyType = response.text();
  const fromOffset = response.number();
  const maxEvents = response.number();
  const skipExpired = response.number() !== 0;
  const backwards = response.number() !== 0;
  const optional = {
    types: onlyType && [onlyType],
    beforeOffset: response.number(),
    asOf: response.exact(),
    wholeHistory: response.number() !== 0,
    historyPosition: response.number(),
  };
  const wanted: ReadOptions = {
    ...(backwards ? { backwards } : { fromOffset }),
    ...Object.fromEntries(Object.entries(optional).filter(([, value]) => Boolean(value))),
    ...(subject === undefined ? {} : { subjects: [subject] }),
    skipExpired,
    timeoutMs: options.timeoutMs,
    signal: options.signal,
  };
  if (maxEvents === 1) {
    // Such a read only inspects an event, so the place of its page does not matter.
    const events = await client.read(stream, { ...wanted, maxEvents });
    return { fields: [0, 0, 0, ...eventFields(events)] };
  }
  const page = await client.readPage(stream, wanted);
  const { position, resumeOffset, streamEndOffset, events } = page;
  return { fields: [position, resumeOffset, streamEndOffset, ...eventFields(events)], page };
};

const query: PlainCall = async (client, { options: { timeoutMs, signal } }, response) => {
  const sql = response.text();
  const params = response.nested().elements((one) => (one.number() ? one.text() : one.exact()));
  const rows = await client.query(sql, params, { timeoutMs, signal });
  const first = Object.values((rows[0] ?? {}) as Record<string, U64>)[0] ?? 0;
  return { fields: [rows.length, first, rows.position] };
};

const append: Call<Step> = async (client, { stream, subject, events, options }, response) => {
  const sinceOffset = response.number();
  const readPosition = response.number();
  const historyPosition = response.number();
  const createStream = response.number() ? options.createStream : undefined;
  const idempotent = response.number() !== 0;
  const requestId = response.text();
  const added = response.nested();
  const complete = events.map(({ data, type }) => {
    const eventId = added.text();
    const metadataJson = added.text() || undefined;
    return { data, type, subject, metadataJson, ...(eventId ? { eventId } : {}) };
  });
  const conditional: AppendOptions = {
    ...(subject === undefined
      ? { expectedOffset: sinceOffset }
      : { conditions: [{ subject, sinceOffset }] }),
    ...(idempotent ? { idempotent } : {}),
    ...(requestId ? { requestId } : {}),
    ...(historyPosition ? { historyPosition } : {}),
    readPosition,
    createStream,
    timeoutMs: options.timeoutMs,
    signal: options.signal,
  };
  const done = await client.appendResult(stream, complete, conditional);
  return { fields: [done.firstOffset, done.timestampNs, done.position, done.repeated === true] };
};

const pause: PlainCall = async (_client, _context, response) => {
  const pauseMs = Math.floor(Math.random() * (response.number() + 1));
  if (pauseMs > 0) {
    await new Promise<void>((resolve) => later(pauseMs, resolve));
  }
  return { fields: [] };
};

const find: PlainCall = async (client, { options }, response) => {
  const { streamId, dataClass } = await client.streamInfo(response.text(), options);
  return { fields: [streamId, dataClass] };
};

const create: PlainCall = async (client, { options }, response) => ({
  fields: [await client.createStream(response.text(), response.number() as DataClass, options)],
});

function appendOf(fields: RecordReader): StreamAppend {
  const streamId = fields.number() as StreamId;
  const expected = fields.number();
  const events = fields.nested().elements((one) => ({
    data: one.data(),
    type: one.text(),
    subject: one.text() || undefined,
    eventId: one.text() || undefined,
    metadataJson: one.text() || undefined,
  }));
  return { streamId, events, expectedOffset: expected === 0 ? undefined : expected - 1 };
}

const transact: PlainCall = async (client, { options }, response) => {
  const done = await client.transact(response.nested().elements(appendOf), {
    unchanged: response
      .nested()
      .elements((one) => ({ streamId: one.number() as StreamId, expectedOffset: one.number() })),
    conditions: response.nested().elements((one) => ({
      subject: one.text(),
      sinceOffset: one.number(),
      streamId: one.number() as StreamId,
    })),
    historyPosition: response.number(),
    idempotent: response.number() !== 0,
    ...options,
  });
  return {
    fields: [done.timestampNs, done.position, done.repeated === true, ...done.firstOffsets],
  };
};

const STEP_CALLS = new Map<string, Call<Step>>(Object.entries({ read, query, append, pause }));
const TRANSACT_CALLS = new Map(Object.entries({ query, find, create, transact, pause }));

function addTarget(record: Invocation, { stream, subject, progress, options }: Step): void {
  const { createStream, requestId = '' } = options;
  if (options.requestId === '') {
    // The library would take it as absent, and a repeat would be stored again.
    throw new InvalidArgumentError('requestId is empty; give each request its own id, or omit it');
  }
  record.extend(...progress.map((value) => u64(value, 'snapshot')), typeof stream === 'string');
  if (typeof stream === 'string') {
    record.text('stream', stream);
  } else {
    record.number('stream', stream);
  }
  record.extend(createStream === undefined ? 0 : dataClassOf(createStream, 'createStream') + 1);
  record.extend(subject !== undefined);
  record.text('subject', subject ?? '');
  record.text('requestId', requestId);
}

/** Makes the calls that the library names. Returns its last response, and each call's page. */
async function relay<T>(
  client: PublicCalls,
  record: Invocation,
  calls: ReadonlyMap<string, Call<T>>,
  context: T,
): Promise<[RecordReader, Map<U64 | undefined, Page | undefined>]> {
  const pages = new Map<U64 | undefined, Page | undefined>();
  const errors = new Map<number, unknown>();
  for (let number = 1; ; number += 1) {
    const response = record.runOffline();
    const kind = response.text();
    if (kind === 'failed') {
      throw errors.get(response.number());
    }
    const call = calls.get(kind);
    if (call === undefined) {
      return [response, pages];
    }
    try {
      const { fields, page } = await call(client, context, response);
      record.extend(0, ...fields);
      pages.set(number, page);
    } catch (error) {
      if (!(error instanceof KimberliteError)) {
        throw error;
      }
      record.extend(error.number, error.reason, error.value);
      errors.set(number, error);
    }
  }
}

/** Takes a step. `isVerbatim` is whether the client passes events unchanged. @internal */
export async function relayStep(
  client: PublicCalls,
  step: Step,
  isVerbatim: boolean,
): Promise<Stepped> {
  const { expectedOffset, readPosition = 0, summaryType = '' } = step.options;
  const record = new Invocation(AGGREGATE_RELAY_CALL);
  record.extend(isVerbatim);
  addTarget(record, step);
  record.extend(expectedOffset !== undefined, expectedOffset ?? 0, readPosition);
  record.text('summaryType', summaryType);
  record.extend(step.events.length);
  for (const [index, event] of step.events.entries()) {
    record.extend(utf8(metadataOf(event, index)), checkedPart(event.data));
  }
  const [response, pages] = await relay(client, record, STEP_CALLS, step);
  const progress = response.elements((one) => one.exact());
  return { page: pages.get(progress.pop()), progress };
}

/** Commits the parts' events or, without any, returns the position to load at. @internal */
export async function relayTransaction(
  client: PublicCalls,
  parts: readonly Step[],
  options: CallOptions,
  isVerbatim: boolean,
): Promise<Transacted> {
  const record = new Invocation(AGGREGATE_TRANSACT_CALL);
  record.extend(isVerbatim, parts.length);
  for (const part of parts) {
    addTarget(record, part);
    record.extend(part.events.length);
    for (const [index, event] of part.events.entries()) {
      record.extend(utf8(event.type ?? ''), utf8(metadataOf(event, index)), bytesOf(event.data));
    }
  }
  const [response] = await relay(client, record, TRANSACT_CALLS, { options });
  const position = response.number();
  return { position, progress: parts.map((part) => part.progress.map(() => response.exact())) };
}

/**
 * Takes an aggregate's step through the public methods of a client that may override them. The
 * library names each call, and is told its outcome. `aggregate/relay.rs` in the client crate
 * describes the records.
 *
 * @internal
 */

import type { Step, Stepped } from './aggregate-step.js';
import { u64 } from './arguments.js';
import { KimberliteError } from './error-base.js';
import type { StreamEvent } from './events.js';
import { AGGREGATE_CHECKED_BYTES, AGGREGATE_RELAY_CALL } from './generated-abi.js';
import { InvalidArgumentError } from './generated.js';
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
}

/** The fields of a call's result, and its page if the step may return it. */
interface Outcome {
  readonly fields: readonly (U64 | boolean | Uint8Array)[];
  readonly page?: Page;
}

type Call = (client: PublicCalls, step: Step, response: RecordReader) => Promise<Outcome>;

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

const checkedPart = (data: Data): Uint8Array =>
  (typeof data === 'string' ? utf8(data) : data).subarray(0, AGGREGATE_CHECKED_BYTES);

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

const read: Call = async (client, { stream, subject, options }, response) => {
  const fromOffset = response.number();
  const maxEvents = response.number();
  const skipExpired = response.number() !== 0;
  const beforeOffset = response.number();
  const range = beforeOffset === 0 ? { fromOffset } : { backwards: true, beforeOffset };
  const subjects = subject === undefined ? undefined : [subject];
  const { timeoutMs, signal } = options;
  const wanted = { ...range, subjects, skipExpired, timeoutMs, signal };
  if (maxEvents === 1) {
    // Such a read only inspects an event, so the place of its page does not matter.
    const events = await client.read(stream, { ...wanted, maxEvents });
    return { fields: [0, 0, 0, ...eventFields(events)] };
  }
  const page = await client.readPage(stream, wanted);
  const { position, resumeOffset, streamEndOffset, events } = page;
  return { fields: [position, resumeOffset, streamEndOffset, ...eventFields(events)], page };
};

const query: Call = async (client, { options: { timeoutMs, signal } }, response) => {
  const sql = response.text();
  const params = response.nested().elements((one) => (one.number() ? one.text() : one.exact()));
  const rows = await client.query(sql, params, { timeoutMs, signal });
  return { fields: [rows.length, rows.position] };
};

const append: Call = async (client, { stream, subject, events, options }, response) => {
  const sinceOffset = response.number();
  const readPosition = response.number();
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
    readPosition,
    createStream,
    timeoutMs: options.timeoutMs,
    signal: options.signal,
  };
  const done = await client.appendResult(stream, complete, conditional);
  return { fields: [done.firstOffset, done.timestampNs, done.position, done.repeated === true] };
};

const pause: Call = async (_client, _step, response) => {
  const pauseMs = Math.floor(Math.random() * (response.number() + 1));
  if (pauseMs > 0) {
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
  return { fields: [] };
};

const CALLS = new Map(Object.entries({ read, query, append, pause }));

function recordOf(step: Step, isVerbatim: boolean): Invocation {
  const { stream, subject, events } = step;
  const { createStream, requestId = '' } = step.options;
  if (step.options.requestId === '') {
    // The library would take it as absent, and a repeat would be stored again.
    throw new InvalidArgumentError('requestId is empty; give each request its own id, or omit it');
  }
  const record = new Invocation(AGGREGATE_RELAY_CALL);
  record.extend(...step.progress.map((value) => u64(value, 'snapshot')));
  record.extend(isVerbatim, typeof stream === 'string');
  if (typeof stream === 'string') {
    record.text('stream', stream);
  } else {
    record.number('stream', stream);
  }
  record.extend(createStream !== undefined, subject !== undefined);
  record.text('subject', subject ?? '');
  record.text('requestId', requestId);
  record.extend(events.length);
  for (const [index, event] of events.entries()) {
    record.extend(utf8(metadataOf(event, index)), checkedPart(event.data));
  }
  return record;
}

/** Takes a step. `isVerbatim` is whether the client passes events unchanged. @internal */
export async function relayStep(
  client: PublicCalls,
  step: Step,
  isVerbatim: boolean,
): Promise<Stepped> {
  const record = recordOf(step, isVerbatim);
  const pages = new Map<U64 | undefined, Page | undefined>();
  const errors = new Map<number, unknown>();
  for (let number = 1; ; number += 1) {
    const response = record.runOffline();
    const kind = response.text();
    if (kind === 'failed') {
      throw errors.get(response.number());
    }
    const call = CALLS.get(kind);
    if (call === undefined) {
      const progress = response.elements((one) => one.exact());
      return { page: pages.get(progress.pop()), progress };
    }
    try {
      const { fields, page } = await call(client, step, response);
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

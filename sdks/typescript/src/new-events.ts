/** Checks the types in events with attributes, and arranges their values as columns. @internal */

import { Attribute } from './abi.js';
import { hasUtf8, text, wrongType } from './arguments.js';
import { hasUnparsedMetadata } from './attributes.js';
import { InvalidArgumentError } from './generated.js';
import type { StreamEvent } from './page.js';
import { isBytes } from './platform.js';
import { NS_IN_MS, millisecondsOf } from './times.js';
import type { Data, NewEvent } from './types.js';

/** An event's data or attribute: a time is a bigint, and an empty string is absent. @internal */
export type ColumnValue = Data | bigint;

/** @internal */
export interface Columns {
  /** The attributes that some event has, as bits. */
  readonly attributes: number;
  /** The data, then a column for each of these attributes. */
  readonly columns: readonly (readonly ColumnValue[])[];
}

const PROPERTIES: ReadonlySet<string> = new Set<keyof NewEvent>([
  'data',
  'type',
  'subject',
  'eventId',
  'time',
  'timeNs',
  'metadata',
  'metadataJson',
]);

/** What the database has added to an event that was read, and assigns anew to its copy. */
const ASSIGNED: ReadonlySet<string> = new Set<keyof StreamEvent>([
  'offset',
  'timestamp',
  'timestampNs',
  'streamId',
  'stream',
  'position',
  'writtenBy',
  'actingFor',
  'purpose',
  'nextPlace',
]);

const tagOf = (value: unknown): string => Object.prototype.toString.call(value);

/** JavaScript callers may pass null for an attribute that is absent. */
const isGiven = <T>(value: T | null | undefined): value is T =>
  value !== undefined && value !== null;

/** Arranges events as columns. @internal */
export function columnsOf(events: readonly (Data | NewEvent)[]): Columns {
  const data: Data[] = [];
  const byNumber: Partial<Record<Attribute, ColumnValue[]>> = {};
  let attributes = 0;
  const put = (attribute: Attribute, index: number, value: string | bigint): void => {
    if (value !== '') {
      attributes |= 1 << attribute;
      (byNumber[attribute] ??= new Array<ColumnValue>(events.length).fill(''))[index] = value;
    }
  };
  for (const [index, event] of events.entries()) {
    if (typeof event === 'string' || event instanceof Uint8Array) {
      data.push(dataOf(event, index, ''));
    } else if (tagOf(event) === '[object Object]') {
      checkProperties(event, index);
      data.push(dataOf(event.data, index, '.data'));
      put(Attribute.Type, index, textOf(event.type, index, '.type'));
      put(Attribute.Subject, index, textOf(event.subject, index, '.subject'));
      put(Attribute.EventId, index, textOf(event.eventId, index, '.eventId'));
      put(Attribute.Time, index, timeOf(event, index));
      put(Attribute.Metadata, index, metadataOf(event, index));
    } else if (isBytes(event)) {
      data.push(event);
    } else {
      const wanted = 'a Uint8Array, such as a Buffer, a string, or an object with data';
      throw wrongType(`events[${index}]`, wanted, event);
    }
  }
  // Keys that are integers are listed in ascending order.
  return { attributes, columns: [data, ...Object.values(byNumber)] };
}

/** Refuses unknown properties, because what an append leaves out cannot be added later. */
function checkProperties(event: NewEvent, index: number): void {
  for (const name of Object.keys(event)) {
    if (!PROPERTIES.has(name) && !(ASSIGNED.has(name) && 'timestampNs' in event)) {
      throw new TypeError(
        `events[${index}] has the property ${name}, but an event has only ` +
          `${[...PROPERTIES].join(', ')}; to store an object, pass JSON.stringify(…) of it as data`,
      );
    }
  }
}

function dataOf(data: Data, index: number, path: string): Data {
  if (typeof data === 'string') {
    return textOf(data, index, path);
  }
  if (data instanceof Uint8Array || isBytes(data)) {
    return data;
  }
  throw wrongType(`events[${index}]${path}`, 'a Uint8Array, such as a Buffer, or a string', data);
}

function textOf(value: string | undefined, index: number, path: string): string {
  if (!isGiven(value)) {
    return '';
  }
  // The name is only put together for an error.
  const isValid = typeof value === 'string' && hasUtf8(value);
  return isValid ? value : text(value, `events[${index}]${path}`);
}

function timeOf({ time, timeNs }: NewEvent, index: number): bigint | '' {
  const milliseconds = isGiven(time) ? millisecondsOfDate(time, index) : undefined;
  if (!isGiven(timeNs)) {
    return milliseconds === undefined
      ? ''
      : inRange(BigInt(milliseconds) * NS_IN_MS, index, '.time');
  }
  if (typeof timeNs !== 'bigint') {
    throw wrongType(`events[${index}].timeNs`, 'a bigint', timeNs);
  }
  if (milliseconds !== undefined && milliseconds !== millisecondsOf(timeNs)) {
    throw new InvalidArgumentError(
      `events[${index}] has a time and a timeNs that differ; set one of them to undefined`,
    );
  }
  return inRange(timeNs, index, '.timeNs');
}

function millisecondsOfDate(time: Date, index: number): number {
  // The second check also recognises a Date of another realm.
  if (!(time instanceof Date) && tagOf(time) !== '[object Date]') {
    throw wrongType(`events[${index}].time`, 'a Date', time);
  }
  const milliseconds = time.getTime();
  if (Number.isNaN(milliseconds)) {
    throw new InvalidArgumentError(`events[${index}].time is an invalid Date`);
  }
  return milliseconds;
}

function inRange(timeNs: bigint, index: number, path: string): bigint {
  if (BigInt.asIntN(64, timeNs) !== timeNs) {
    throw new InvalidArgumentError(
      `events[${index}]${path} does not fit into 64 bits of nanoseconds; ` +
        'it must lie in the years 1678 to 2261',
    );
  }
  return timeNs;
}

function metadataOf(event: NewEvent, index: number): string {
  const json = textOf(event.metadataJson, index, '.metadataJson');
  const metadata = json !== '' && hasUnparsedMetadata(event) ? undefined : event.metadata;
  if (!isGiven(metadata)) {
    return json;
  }
  const written = jsonOf(metadata, index);
  if (json === '') {
    return written;
  }
  if (written !== json && written !== rewritten(json)) {
    throw new InvalidArgumentError(
      `events[${index}] has a metadata and a metadataJson that differ; ` +
        'set one of them to undefined',
    );
  }
  return json;
}

function jsonOf(metadata: object, index: number): string {
  // JSON.stringify would write a Map or Headers as {}.
  if (tagOf(metadata) !== '[object Object]') {
    const wanted = 'a plain object (metadataJson takes text)';
    throw wrongType(`events[${index}].metadata`, wanted, metadata);
  }
  let json: unknown;
  try {
    json = JSON.stringify(metadata);
  } catch (cause) {
    throw new TypeError(
      `events[${index}].metadata cannot be written as JSON; remove any bigint or cycle`,
      { cause },
    );
  }
  if (typeof json !== 'string') {
    throw wrongType(`events[${index}].metadata.toJSON()`, 'an object', json);
  }
  return json;
}

/** Returns JSON as JavaScript writes it, or undefined if it is invalid. */
function rewritten(json: string): string | undefined {
  try {
    return JSON.stringify(JSON.parse(json));
  } catch {
    return undefined;
  }
}

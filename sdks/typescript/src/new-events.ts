/** Checks the types in events with attributes, and arranges their values as columns. @internal */

import { Attribute } from './abi.js';
import { wrongType } from './arguments.js';
import { hasUnparsedMetadata } from './attributes.js';
import { InvalidArgumentError } from './generated.js';
import type { StreamEvent } from './events.js';
import { remedyFor } from './options.js';
import { isBytes } from './platform.js';
import { NS_IN_MS, millisecondsOf } from './times.js';
import type { Data, NewEvent } from './types.js';

/** An event's data or attribute: a time is a bigint, and an empty string is absent. @internal */
export type ColumnValue = Data | bigint;

/** @internal */
export interface EventColumn {
  /** The property, for error messages, such as `.type`. */
  readonly path: string;
  readonly values: readonly ColumnValue[];
}

/** @internal */
export interface Columns {
  readonly count: number;
  /** The attributes that some event has, as bits. */
  readonly attributes: number;
  /** The data, then a column for each of these attributes. */
  readonly columns: readonly EventColumn[];
}

/** In the order of their columns. */
const PATHS = [
  [Attribute.Type, '.type'],
  [Attribute.Subject, '.subject'],
  [Attribute.EventId, '.eventId'],
  [Attribute.Time, '.time'],
  [Attribute.Metadata, '.metadataJson'],
] as const;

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

function isOnlyData(events: readonly (Data | NewEvent)[]): events is readonly Data[] {
  // Unlike `every`, `findIndex` also visits the holes of a sparse array.
  return (
    events.findIndex((event) => typeof event !== 'string' && !(event instanceof Uint8Array)) < 0
  );
}

/** Arranges events as columns. It does not check that strings are well-formed. @internal */
export function columnsOf(events: readonly (Data | NewEvent)[]): Columns {
  const count = events.length;
  if (isOnlyData(events)) {
    return { count, attributes: 0, columns: [{ path: '', values: events }] };
  }
  const data = new Array<Data>(count);
  const byAttribute = new AttributeValues(count);
  // The two common columns are local variables, which V8 fills faster.
  let types: ColumnValue[] | undefined;
  let subjects: ColumnValue[] | undefined;
  for (let index = 0; index < count; index += 1) {
    const event: unknown = events[index];
    if (isEventObject(event)) {
      checkProperties(event, index);
      data[index] = dataOf(event.data, index);
      const type = textOf(event.type, index, '.type');
      if (type !== '') {
        (types ??= byAttribute.column(Attribute.Type))[index] = type;
      }
      const subject = textOf(event.subject, index, '.subject');
      if (subject !== '') {
        (subjects ??= byAttribute.column(Attribute.Subject))[index] = subject;
      }
      putRareAttributes(byAttribute, event, index);
    } else if (typeof event === 'string' || isBytes(event)) {
      data[index] = event;
    } else {
      const wanted = 'a Uint8Array, such as a Buffer, a string, or an object with data';
      throw wrongType(`events[${index}]`, wanted, event);
    }
  }
  const columns: EventColumn[] = [{ path: '.data', values: data }];
  let attributes = 0;
  for (const [attribute, path] of PATHS) {
    const values = byAttribute.columns[attribute];
    if (values !== undefined) {
      attributes |= 1 << attribute;
      columns.push({ path, values });
    }
  }
  return { count, attributes, columns };
}

/** The first test is the faster one; the second also accepts classes and other realms. */
const isEventObject = (value: unknown): value is NewEvent =>
  (value as object | undefined)?.constructor === Object || tagOf(value) === '[object Object]';

/** Creates an attribute's column when the first event has it. */
class AttributeValues {
  readonly columns: (ColumnValue[] | undefined)[] = [];

  constructor(private readonly count: number) {}

  column(attribute: Attribute): ColumnValue[] {
    return (this.columns[attribute] ??= new Array<ColumnValue>(this.count).fill(''));
  }

  put(attribute: Attribute, index: number, value: string | bigint): void {
    if (value !== '') {
      this.column(attribute)[index] = value;
    }
  }
}

function putRareAttributes(values: AttributeValues, event: NewEvent, index: number): void {
  if (isGiven(event.eventId)) {
    values.put(Attribute.EventId, index, textOf(event.eventId, index, '.eventId'));
  }
  if (isGiven(event.timeNs ?? event.time)) {
    values.put(Attribute.Time, index, timeOf(event, index));
  }
  if (isGiven(event.metadataJson ?? event.metadata)) {
    values.put(Attribute.Metadata, index, metadataOf(event, index));
  }
}

/** Rejects unknown properties, because what an append leaves out cannot be added later. */
function checkProperties(event: NewEvent, index: number): void {
  // Unlike Object.keys, this loop allocates nothing.
  for (const name in event) {
    if (name !== 'data' && name !== 'type' && name !== 'subject' && !PROPERTIES.has(name)) {
      checkExtra(event, name, index);
    }
  }
}

function checkExtra(event: NewEvent, name: string, index: number): void {
  if (!(ASSIGNED.has(name) && 'timestampNs' in event) && Object.hasOwn(event, name)) {
    const known = [...PROPERTIES];
    throw new TypeError(
      `events[${index}] has the property ${name}, but an event has only ${known.join(', ')}; ` +
        (remedyFor(name, known) ?? 'to store an object, pass JSON.stringify(…) of it as data'),
    );
  }
}

function dataOf(data: Data, index: number): Data {
  if (typeof data === 'string' || data instanceof Uint8Array || isBytes(data)) {
    return data;
  }
  throw wrongType(`events[${index}].data`, 'a Uint8Array, such as a Buffer, or a string', data);
}

function textOf(value: string | undefined, index: number, path: string): string {
  const given: unknown = value ?? '';
  if (typeof given !== 'string') {
    throw wrongType(`events[${index}]${path}`, 'a string', value);
  }
  return given;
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

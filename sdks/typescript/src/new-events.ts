/** Validates and converts the properties of events to append. @internal */

import { wrongType } from './arguments.js';
import { hasUnparsedMetadata } from './attributes.js';
import { InvalidArgumentError } from './generated.js';
import type { StreamEvent } from './events.js';
import { remedyFor } from './options.js';
import { NS_IN_MS, millisecondsOf } from './times.js';
import type { NewEvent } from './types.js';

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

/** If a loop formatted the index itself, V8 might do so for valid events too. @internal */
export function wrongValue(index: number, path: string, wanted: string, value: unknown): TypeError {
  return wrongType(`events[${index}]${path}`, wanted, value);
}

const tagOf = (value: unknown): string => Object.prototype.toString.call(value);

/** JavaScript callers may pass null for an attribute that is absent. @internal */
export const isGiven = <T>(value: T | null | undefined): value is T =>
  value !== undefined && value !== null;

/** The first test is the faster one; the second also accepts classes and other realms. @internal */
export const isEventObject = (value: unknown): value is NewEvent =>
  (value as object | undefined)?.constructor === Object || tagOf(value) === '[object Object]';

/** Rejects unknown properties, because what an append leaves out cannot be added later. @internal */
export function checkProperties(event: NewEvent, index: number): void {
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

/** Returns an empty string for an absent attribute. @internal */
export function textOf(value: string | undefined, index: number, path: string): string {
  const given: unknown = value ?? '';
  if (typeof given !== 'string') {
    throw wrongValue(index, path, 'a string', value);
  }
  return given;
}

/** @internal */
export function timeOf({ time, timeNs }: NewEvent, index: number): bigint | undefined {
  const milliseconds = isGiven(time) ? millisecondsOfDate(time, index) : undefined;
  if (!isGiven(timeNs)) {
    return milliseconds === undefined
      ? undefined
      : inRange(BigInt(milliseconds) * NS_IN_MS, index, '.time');
  }
  if (typeof timeNs !== 'bigint') {
    throw wrongValue(index, '.timeNs', 'a bigint', timeNs);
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
    throw wrongValue(index, '.time', 'a Date', time);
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

/** @internal */
export function metadataOf(event: NewEvent, index: number): string {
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
    throw wrongValue(index, '.metadata', wanted, metadata);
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
    throw wrongValue(index, '.metadata.toJSON()', 'an object', json);
  }
  if (/null|\{\}/.test(json)) {
    JSON.stringify(metadata, (key, value: unknown) => {
      const isLost =
        ['[object Map]', '[object Set]'].includes(tagOf(value)) ||
        (typeof value === 'number' && !Number.isFinite(value));
      if (isLost) {
        throw wrongValue(index, `.metadata field "${key}"`, 'a value that JSON can hold', value);
      }
      return value;
    });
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

/** Converts filters and places for the library. @internal */

import { FROM_NOW } from './generated-abi.js';
import { dataClassOf, list, text, u64, wrongType } from './arguments.js';
import { type DataClass, InvalidArgumentError } from './generated.js';
import type { StreamId } from './ids.js';
import type { NativeFilter, NativePlace, U64 } from './native.js';
import type { EventFilter, FollowOptions, Place, StreamFilter } from './types.js';

/** The library takes a set of data classes as the bits of a word. */
const CLASS_BITS = 32;

/** Converts one list. An empty one is refused, because the library would let all events pass. */
function valuesOf<T>(
  values: readonly T[] | undefined,
  name: string,
  convert: (value: T, name: string) => T,
): T[] {
  if (values === undefined) {
    return [];
  }
  const converted = list(values, name, convert);
  if (converted.length === 0) {
    throw new InvalidArgumentError(`${name} is empty; give at least one, or omit it to get all`);
  }
  return converted;
}

/** Converts the filter of a follower. @internal */
export function streamFilterOf(filter: StreamFilter): NativeFilter {
  const { prefix = '', dataClasses, types, subjects } = filter;
  const checked = (value: DataClass, name: string): DataClass =>
    dataClassOf(value, name, CLASS_BITS);
  const classes = valuesOf(dataClasses, 'dataClasses', checked);
  return {
    prefix: text(prefix, 'prefix'),
    dataClasses: classes.reduce<number>((bits, value) => bits | (1 << value), 0) >>> 0,
    types: valuesOf(types, 'types', text),
    subjects: valuesOf(subjects, 'subjects', text),
  };
}

/** Converts the filter of one stream; undefined if there is none. @internal */
export function eventFilterOf(options: EventFilter): NativeFilter | undefined {
  const { types, subjects } = options;
  const isPlain = types === undefined && subjects === undefined;
  return isPlain ? undefined : streamFilterOf({ types, subjects });
}

/** Checks a place. @internal */
export function nativePlaceOf(place: Place, name: string): NativePlace {
  if (typeof place !== 'object' || (place as unknown) === null) {
    throw wrongType(name, 'a Place', place);
  }
  return {
    position: u64(place.position, `${name}.position`),
    streamId: u64(place.streamId, `${name}.streamId`),
    offset: u64(place.offset, `${name}.offset`),
  };
}

/** Converts the position at which a follower begins. @internal */
export function startPositionOf(from: U64 | 'now' = 0): U64 {
  if (from !== 'now' && typeof from !== 'number' && typeof from !== 'bigint') {
    throw wrongType('from', "a position or 'now'", from);
  }
  return from === 'now' ? FROM_NOW : u64(from, 'from');
}

/** Converts the place at which a follower begins. @internal */
export function startPlaceOf(from: FollowOptions['from']): NativePlace {
  return typeof from === 'object'
    ? nativePlaceOf(from, 'from')
    : { position: startPositionOf(from), streamId: 0, offset: 0 };
}

/** Converts a place from the library. @internal */
export function placeOf({ position, streamId, offset }: NativePlace): Place {
  return {
    position: Number(position),
    streamId: Number(streamId) as StreamId,
    offset: Number(offset),
  };
}

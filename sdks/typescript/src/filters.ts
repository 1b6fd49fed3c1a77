/** Converts filters and places for the library. @internal */

import { FROM_NOW } from './generated-abi.js';
import { dataClassOf, list, text, u64, wrongType } from './arguments.js';
import { type DataClass, InvalidArgumentError } from './generated.js';
import type { StreamId } from './ids.js';
import type { NativeFilter, NativePlace, U64 } from './native.js';
import type { EventFilter, FollowOptions, Place, StreamFilter } from './types.js';

/** The library takes a set of data classes as the bits of a word. */
const CLASS_BITS = 32;

/**
 * Whether a filter has a condition. One that is present but empty is rejected, because the library
 * would let all events pass.
 */
function has<Name extends keyof StreamFilter>(
  filter: StreamFilter,
  name: Name,
): filter is Required<Pick<StreamFilter, Name>> {
  if (!(name in filter)) {
    return false;
  }
  const value: unknown = filter[name];
  if (value === undefined || value === '' || (Array.isArray(value) && value.length === 0)) {
    const found = value === undefined ? 'undefined' : 'empty';
    throw new InvalidArgumentError(`${name} is ${found}; omit it to select all`);
  }
  return true;
}

/** Converts the filter of a follower. @internal */
export function streamFilterOf(filter: StreamFilter): NativeFilter {
  const checked = (value: DataClass, name: string): DataClass =>
    dataClassOf(value, name, CLASS_BITS);
  const classes = has(filter, 'dataClasses')
    ? list(filter.dataClasses, 'dataClasses', checked)
    : [];
  return {
    prefix: has(filter, 'prefix') ? text(filter.prefix, 'prefix') : '',
    dataClasses: classes.reduce<number>((bits, value) => bits | (1 << value), 0) >>> 0,
    types: has(filter, 'types') ? list(filter.types, 'types', text) : [],
    subjects: has(filter, 'subjects') ? list(filter.subjects, 'subjects', text) : [],
  };
}

/** Converts the filter of one stream; undefined if there is none. @internal */
export function eventFilterOf(options: EventFilter): NativeFilter | undefined {
  return 'types' in options || 'subjects' in options ? streamFilterOf(options) : undefined;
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

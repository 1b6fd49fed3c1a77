/** The numbers that identify streams and events. */

declare const streamIdBrand: unique symbol;

/**
 * A stream's id, as {@link Client.createStream} returns it. Its type distinguishes it from offsets
 * and other numbers; {@link StreamId} converts a stored number.
 */
export type StreamId = number & {
  /** Exists only for the compiler. */
  readonly [streamIdBrand]: true;
};

/** Converts a number that was stored elsewhere, such as in a configuration, to a stream's id. */
export function StreamId(id: number): StreamId {
  return id as StreamId;
}

/**
 * An event's number within its stream, counted from 0 without gaps. It is a `number`, which is
 * exact up to 2^53: at a million events a second, that takes 285 years. Arguments can be `bigint`
 * too.
 */
export type Offset = number;

/** A point in the database's history: an opaque number that only grows. */
export type Position = number;

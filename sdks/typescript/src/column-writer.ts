/** Packs one column of a batch: the events' data, or one of their attributes. @internal */

import { text } from './arguments.js';
import { Limit } from './generated.js';
import { isBytes, room, utf8Length } from './platform.js';

/** A buffer up to this size is reused, because allocating one takes longer than filling it. */
const KEPT_BYTES = 1_048_576;

/** A call of the encoder costs more than a short string, so strings are joined up to this length. */
const JOINED_UNITS = 16_384;
const SHORT_UNITS = 128;

const MAX_BYTES_PER_UNIT = 3;

const NO_BYTES = room(0);
const NO_LENGTHS: Uint32Array = new Uint32Array(0);

/** Values must be added in the order of their events. Skipped events have none. @internal */
export class ColumnWriter {
  private kept = NO_BYTES;
  private bytes = NO_BYTES;
  private used = 0;
  private lengths = NO_LENGTHS;
  private firstLength = 0;
  private count = 0;

  /** The joined strings that await encoding, from the event `pendingFrom` on. */
  private pending = '';
  private pendingFrom = 0;
  private pendingUnits = 0;

  /** `nameOf` names an event's value in error messages. */
  constructor(private readonly nameOf: (index: number) => string) {}

  /** Starts a column whose `count` lengths, all 0 so far, begin at `firstLength`. */
  begin(lengths: Uint32Array, firstLength: number, count: number): void {
    this.lengths = lengths;
    this.firstLength = firstLength;
    this.count = count;
  }

  get isEmpty(): boolean {
    return this.used === 0 && this.pendingUnits === 0;
  }

  addBytes(index: number, value: Uint8Array): void {
    this.lengths[this.firstLength + index] = this.write(index, value);
  }

  /** Adds the consecutive events from `from` on that are only bytes, and returns their end. */
  addByteRun(events: readonly unknown[], from: number): number {
    this.flush(from);
    const { count, firstLength, lengths } = this;
    let { bytes, used } = this;
    let index = from;
    for (; index < count; index += 1) {
      const value = events[index];
      if (!isBytes(value)) {
        break;
      }
      const { length } = value;
      if (used + length > bytes.length) {
        this.used = used;
        this.grow(used + length, index + 1);
        bytes = this.bytes;
      }
      bytes.set(value, used);
      used += lengths[firstLength + index] = length;
    }
    this.used = used;
    return index;
  }

  addText(index: number, value: string): void {
    const units = value.length;
    if (this.pendingUnits === 0) {
      this.pendingFrom = index;
    }
    this.pending += value;
    this.pendingUnits += this.lengths[this.firstLength + index] = units;
    if (units > SHORT_UNITS || this.pendingUnits > JOINED_UNITS) {
      this.flush(index + 1);
    }
  }

  /** Adds the joined strings of a range of events, whose lengths are stored in UTF-16 units. */
  addJoined(from: number, end: number, joined: string): void {
    if (joined.length === 0) {
      return;
    }
    const most =
      joined.length > KEPT_BYTES ? utf8Length(joined) : MAX_BYTES_PER_UNIT * joined.length;
    this.grow(this.used + most, end);
    const written = this.bytes.write(joined, this.used);
    this.used += written;
    // Only ASCII has one byte for each unit, and it is always valid.
    if (written !== joined.length) {
      this.measure(from, end, joined, written);
    }
  }

  /** Writes bytes after the values of `events` events, and returns their length. */
  write(events: number, value: Uint8Array): number {
    this.flush(events);
    const { length } = value;
    const end = this.used + length;
    if (end > this.bytes.length) {
      this.grow(end, events + 1);
    }
    this.bytes.set(value, this.used);
    this.used = end;
    return length;
  }

  /** Returns the values, which are valid until the next column begins. */
  finish(): Uint8Array {
    this.flush(this.count);
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset, this.used);
  }

  /** Empties the column, and releases the memory of a large batch. */
  clear(): void {
    this.bytes = this.kept;
    this.lengths = NO_LENGTHS;
    this.used = 0;
  }

  /** Encodes the pending strings, which end before the event `end`. */
  private flush(end: number): void {
    if (this.pendingUnits > 0) {
      this.addJoined(this.pendingFrom, end, this.pending);
      this.pending = '';
      this.pendingUnits = 0;
    }
  }

  /** Validates each of the joined strings, and converts its length to bytes. */
  private measure(from: number, end: number, joined: string, written: number): void {
    for (let index = from, start = 0; index < end; index += 1) {
      const units = this.lengths[this.firstLength + index] ?? 0;
      const value = joined.slice(start, (start += units));
      if (!value.isWellFormed()) {
        text(value, this.nameOf(index));
      }
      this.lengths[this.firstLength + index] =
        units === joined.length ? written : utf8Length(value);
    }
  }

  /** Ensures room for the `needed` bytes of the first `events` events. */
  private grow(needed: number, events: number): void {
    if (needed <= this.bytes.length) {
      return;
    }
    // Extrapolating the size of a large batch avoids copying it at every doubling.
    const expected = Math.min(Math.ceil((1.25 * needed * this.count) / events), Limit.BATCH_BYTES);
    const isKept = needed <= KEPT_BYTES;
    const larger = room(
      isKept ? Math.min(2 * needed, KEPT_BYTES) : Math.max(needed, expected, 2 * this.used),
    );
    larger.set(this.bytes.subarray(0, this.used));
    this.bytes = larger;
    if (isKept) {
      this.kept = larger;
    }
  }
}

/** Decodes the short strings of a page. @internal */

import type { Buffer } from './platform.js';

/**
 * A call of the decoder costs more than a short string, so strings are sliced from a window. It is
 * small because a slice can keep all of it alive.
 */
const WINDOW_BYTES = 256;

/** Reads values in ascending order. Equal neighbors share one string. @internal */
export class TextReader {
  private last = '';
  private lastStart = 0;
  private lastBytes = 0;
  private window = '';
  private windowStart = 0;
  private windowEnd = 0;

  constructor(
    private readonly values: Buffer,
    private readonly ends: Uint32Array,
    private readonly first: number,
  ) {}

  /** Returns the value that ends at `ends[first + index]`, or undefined if it is empty. */
  at(index: number): string | undefined {
    const at = this.first + index;
    const start = at === 0 ? 0 : (this.ends[at - 1] ?? 0);
    const bytes = (this.ends[at] ?? start) - start;
    if (bytes === 0) {
      return undefined;
    }
    if (bytes !== this.lastBytes || !isRepeated(this.values, this.lastStart, start, bytes)) {
      this.last = this.decode(start, start + bytes);
      this.lastStart = start;
      this.lastBytes = bytes;
    }
    return this.last;
  }

  private decode(start: number, end: number): string {
    const { values } = this;
    // The first value is often the only one.
    if (this.lastBytes === 0 || end - start > WINDOW_BYTES / 2) {
      return values.toString('utf8', start, end);
    }
    if (end > this.windowEnd || start < this.windowStart) {
      this.windowStart = start;
      this.windowEnd = Math.min(start + WINDOW_BYTES, values.length);
      this.window = values.toString('utf8', start, this.windowEnd);
    }
    // Byte offsets apply only if each byte has become one character.
    return this.window.length === this.windowEnd - this.windowStart
      ? this.window.slice(start - this.windowStart, end - this.windowStart)
      : values.toString('utf8', start, end);
  }
}

/** Compares two ranges from their ends, where ids and subjects usually differ. */
function isRepeated(values: Uint8Array, first: number, second: number, bytes: number): boolean {
  for (let index = bytes - 1; index >= 0; index -= 1) {
    if (values[first + index] !== values[second + index]) {
      return false;
    }
  }
  return true;
}

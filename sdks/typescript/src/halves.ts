/** Reads 64-bit columns without creating a `bigint` for each value. @internal */

/** Views each value as its low half, then its high half. @internal */
export const halvesOf = (values: BigUint64Array): Uint32Array =>
  new Uint32Array(values.buffer, values.byteOffset, 2 * values.length);

/** @internal */
export function numberAt(halves: Uint32Array, index: number): number {
  const low = halves[2 * index] ?? 0;
  const high = halves[2 * index + 1] ?? 0;
  // Floating-point arithmetic would make V8 allocate even small numbers.
  return high === 0 ? low : high * 2 ** 32 + low;
}

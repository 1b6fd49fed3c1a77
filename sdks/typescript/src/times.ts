/** Converts nanoseconds since the Unix epoch, which may be negative. @internal */

/** @internal */
export const NS_IN_MS = 1_000_000n;
const NS_IN_SECOND = 1_000_000_000n;

/** Returns the millisecond in which a time lies. @internal */
export function millisecondsOf(timeNs: bigint): number {
  // Division rounds towards zero, which is upwards before 1970.
  return Number((timeNs < 0n ? timeNs - (NS_IN_MS - 1n) : timeNs) / NS_IN_MS);
}

/** Formats a time in UTC, with nine digits after the second. @internal */
export function formatTime(timeNs: bigint): string {
  const second = new Date(millisecondsOf(timeNs)).toISOString().slice(0, 19);
  const fraction = ((timeNs % NS_IN_SECOND) + NS_IN_SECOND) % NS_IN_SECOND;
  return `${second}.${String(fraction).padStart(9, '0')}Z`;
}

/** Validates option names, so that a mistake cannot silently drop a condition. @internal */

import { wrongType } from './arguments.js';
import { ALIASES, MISPLACED } from './option-names.js';

const normalized = (name: string): string => name.toLowerCase().replace(/[-_]/g, '');

/** Whether at most `edits` insertions, deletions, substitutions or swaps turn `a` into `b`. */
function isNear(a: string, b: string, edits: number): boolean {
  if (a === b || edits === 0 || Math.abs(a.length - b.length) > edits) {
    return a === b;
  }
  let at = 0;
  while (a[at] === b[at]) {
    at += 1;
  }
  const rest = (skipA: number, skipB: number): boolean =>
    isNear(a.slice(at + skipA), b.slice(at + skipB), edits - 1);
  const isSwap = a[at] === b[at + 1] && a[at + 1] === b[at];
  return rest(1, 0) || rest(0, 1) || rest(1, 1) || (isSwap && rest(2, 2));
}

/** Returns advice if an unknown name is a recognizable mistake. @internal */
export function remedyFor(unknown: string, known: readonly string[]): string | undefined {
  const given = normalized(unknown);
  const meant =
    known.find((name) => isNear(given, normalized(name), name.length > 8 ? 2 : 1)) ??
    known.find((name) => ALIASES[name]?.test(given));
  return meant === undefined
    ? MISPLACED.find(([option, names]) => known.includes(option) && names.test(given))?.[2]
    : `did you mean ${meant}?`;
}

/** Whether a value is an object literal, from any realm. @internal */
export function isLiteral(value: unknown): boolean {
  const parent = Object.getPrototypeOf(Object(value)) as object | null;
  return parent !== null && Object.getPrototypeOf(parent) === null;
}

/** Rejects primitives, and objects such as an array, a Map or a bare AbortSignal. @internal */
export function checkObject(value: unknown, name: string, known: readonly string[]): void {
  // An AbortController or a Request is valid as options, because it has a signal.
  if (Object.prototype.toString.call(value) !== '[object Object]' && !('signal' in Object(value))) {
    throw wrongType(name, `an object with ${known.join(', ')}`, value);
  }
}

/** Rejects every unknown property. @internal */
export function checkKnown(value: object, name: string, known: readonly string[]): void {
  checkObject(value, name, known);
  const unknown = Object.keys(value).find((key) => !known.includes(key));
  if (unknown !== undefined) {
    throw new TypeError(
      `${name} has the property ${unknown}, but takes only ${known.join(', ')}; ` +
        (remedyFor(unknown, known) ?? 'remove it'),
    );
  }
}

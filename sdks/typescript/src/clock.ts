/**
 * Timers and a clock that keep running under fake timers. The library's deadlines and leases are in
 * real time, so a test must not be able to stop these, whether before or after the import.
 *
 * @internal
 */

import { builtin } from './builtins.js';
import { type Defer, isNode, soonWith } from './platform.js';

interface Globals {
  readonly setImmediate: Defer | undefined;
  readonly setTimeout: (work: () => void, delayMs: number) => unknown;
  readonly clearTimeout: (timer: unknown) => void;
  readonly performance: { now(): number };
}

interface Scheduler {
  readonly wait?: (delayMs: number, options: { signal: AbortSignal }) => Promise<void>;
  readonly yield?: () => Promise<void>;
}

/** Returns a global, or the original that a fake of Jest, Vitest or Sinon has replaced. */
function original<Name extends keyof Globals>(name: Name): Globals[Name] {
  const current = (globalThis as unknown as Globals)[name];
  const { clock } = Object(current) as { clock?: Record<string, Globals[Name]> };
  return clock?.[`_${name}`] ?? current;
}

/**
 * Test libraries replace the exports of Node's timer modules as well as the globals, and node:test
 * keeps the originals private. The methods of the scheduler's class call Node's timers directly.
 */
const { scheduler = {} } = Object(isNode && builtin('node:timers/promises')) as {
  scheduler?: object;
};
const { wait, yield: yieldToLoop } = Object.getPrototypeOf(scheduler) as Scheduler;
const [startTimer, stopTimer] = [original('setTimeout'), original('clearTimeout')];

/** Runs a function in a later iteration of the event loop. @internal */
export const soon: Defer = yieldToLoop
  ? (work) => yieldToLoop.call(scheduler).then(work)
  : soonWith(original('setImmediate'));

/** Runs a function after a delay, and returns a function that cancels it. @internal */
export function later(delayMs: number, work: () => void): () => void {
  if (wait === undefined) {
    const timer = startTimer(work, delayMs);
    return () => {
      stopTimer(timer);
    };
  }
  const controller = new AbortController();
  const { signal } = controller;
  const fire = (): void => {
    if (!signal.aborted) {
      work();
    }
  };
  wait.call(scheduler, delayMs, { signal }).then(fire, fire);
  return () => {
    // The default reason would capture a stack trace.
    controller.abort(null);
  };
}

function clock(): () => number {
  if (isNode) {
    // Test libraries replace `hrtime` and `performance`, but not this.
    const { uptime } = Reflect.get(globalThis, 'process') as { uptime: () => number };
    return () => uptime() * 1000;
  }
  const steady = original('performance');
  return steady.now.bind(steady);
}

/** Monotonic milliseconds. @internal */
export const nowMs: () => number = clock();

/** The pending operations of this thread, and their completions. @internal */

import { addon } from './addon.js';
import { soon } from './clock.js';
import { errorOf } from './failures.js';
import type { Failure, NativeQueue, Started } from './native.js';
import { isNode } from './platform.js';
import { abortHandlers, checkSignal } from './signals.js';

const WORDS = addon.RECORD_WORDS;
const TWO_TO_32 = 2 ** 32;
/** Above this high half, a number is no longer exact. */
const SAFE_HIGH = 2 ** 21;

/** Written by the addon: for each completion its tag, its error code, and further numbers. */
const records = new BigUint64Array(addon.BATCH * WORDS);
/** The same memory in 32-bit halves, which can be read without creating a bigint. */
const halves = new Uint32Array(records.buffer);

/** The response that is being decoded; only valid during the call. @internal */
export class Answer {
  private first = 0;
  /** A result that is not a number: a Buffer, a list, or nothing. */
  payload: unknown;

  moveTo(index: number, payload: unknown): void {
    this.first = index * WORDS;
    this.payload = payload;
  }

  tag(): number {
    return halves[2 * this.first] ?? 0;
  }

  failed(): boolean {
    return halves[2 * this.first + 2] !== 0;
  }

  /** Returns an exact number, as a bigint if necessary. */
  exact(index: number): number | bigint {
    const low = halves[2 * (this.first + 2 + index)] ?? 0;
    const high = halves[2 * (this.first + 2 + index) + 1] ?? 0;
    return high < SAFE_HIGH ? high * TWO_TO_32 + low : this.big(index);
  }

  /** Returns a count, offset, position or id, which would take centuries to exceed a number. */
  number(index: number): number {
    return counted(this.exact(index));
  }

  /** Returns nanoseconds, which need more bits than a number has. */
  big(index: number): bigint {
    return records[this.first + 2 + index] ?? 0n;
  }
}

/** Checks that a number is exact. @internal */
export function counted(value: number | bigint): number {
  if (typeof value === 'number') {
    return value;
  }
  throw new RangeError(`the database returned ${value}, which a number cannot hold exactly`);
}

interface Pending {
  /** Objects that must not be collected meanwhile, because that would close them. */
  readonly keep: unknown;
  readonly decode: (answer: Answer) => unknown;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** Represents a failure until the error is created where the stack trace includes the caller. */
class Failed {
  constructor(readonly failure: Failure) {}
}

const pending = new Map<number, Pending>();
const answer = new Answer();
let lastTag = 0;

/** The number of results delivered in one iteration of the event loop. */
const RESULTS_PER_TURN = 256;

/** Results that wait for a later iteration of the event loop. */
const late: (() => void)[] = [];
/** Whether this iteration has delivered its results. */
let answered = false;
/**
 * Whether an operation is being started: if it completes during that, its result is delivered at
 * once.
 */
let starting = false;

/**
 * Delivers a result. Its receiver may start another call, which may complete before the event loop
 * continues. So that timers and sockets are not starved, further results wait for the next
 * iteration.
 */
function settle({ resolve }: Pending, value: unknown): void {
  if (starting || !answered) {
    resolve(value);
  } else {
    late.push(resolve.bind(undefined, value));
  }
}

/** Starts a new iteration, and delivers the results that waited for it. */
function turn(): void {
  const waiting = late.splice(0, RESULTS_PER_TURN);
  answered = waiting.length > 0;
  if (answered) {
    soon(turn);
  }
  for (const out of waiting) {
    out();
  }
}

function end(operation: Pending): void {
  try {
    settle(
      operation,
      answer.failed() ? new Failed(answer.payload as Failure) : operation.decode(answer),
    );
  } catch (error) {
    operation.reject(error);
  }
}

function deliver(count: number, payloads: readonly unknown[], more: boolean, isLast = false): void {
  for (let index = 0; index < count; index += 1) {
    answer.moveTo(index, payloads[index]);
    const tag = answer.tag();
    const operation = pending.get(tag);
    pending.delete(tag);
    if (operation !== undefined) {
      end(operation);
    }
  }
  answer.payload = undefined;
  if (!starting && !answered && !isLast) {
    answered = true;
    soon(turn);
  }
  if (more) {
    soon(resume);
  }
}

/**
 * The completion queue of this evaluation of the package. The addon refers to its arguments weakly,
 * and closes the queue when it is collected.
 *
 * @internal
 */
export const queue: NativeQueue = Object.assign(new addon.Queue(records, deliver, isNode), {
  keptAlive: [records, deliver],
});

function resume(): void {
  queue.resume();
}

function nextTag(): number {
  do {
    lastTag = (lastTag + 1) % TWO_TO_32;
  } while (pending.has(lastTag));
  return lastTag;
}

function startOrForget(start: (tag: number) => Started, tag: number): Started {
  starting = true;
  try {
    return start(tag);
  } catch (error) {
    pending.delete(tag);
    throw error;
  } finally {
    starting = false;
  }
}

/**
 * Starts an operation and waits for its value, keeping `keep` alive until then.
 *
 * @internal
 */
export async function run<T>(
  keep: unknown,
  start: (tag: number) => Started,
  decode: (answer: Answer) => T,
  signal?: AbortSignal,
): Promise<T> {
  checkSignal(signal);
  // This validates the signal before anything is sent.
  const handlers = abortHandlers(signal);
  let cancel: (() => void) | undefined;
  let outcome: unknown;
  try {
    outcome = await new Promise<unknown>((resolve, reject) => {
      const tag = nextTag();
      // Register it before starting it, because it may complete before the start returns.
      pending.set(tag, { keep, decode, resolve, reject });
      const started = startOrForget(start, tag);
      if (typeof started !== 'number') {
        pending.delete(tag);
        resolve(new Failed(started));
        return;
      }
      if (handlers !== undefined && pending.has(tag)) {
        // If the signal is aborted, the operation ends with CANCELLED, unless it has already
        // completed.
        cancel = () => {
          queue.cancel(started);
        };
        handlers.add(cancel);
      }
    });
  } finally {
    if (cancel !== undefined) {
      handlers?.delete(cancel);
    }
  }
  // Creating the error here, and not where the response arrived, includes the caller in its stack
  // trace.
  if (outcome instanceof Failed) {
    throw errorOf(outcome.failure, signal);
  }
  return outcome as T;
}

/** Cancellation with an AbortSignal. @internal */

import { wrongType } from './arguments.js';
import { CancelledError } from './generated.js';

/**
 * Thousands of calls may share a signal, so it gets a single listener: removing one listener of
 * many is slow, because the signal searches all of them.
 */
const bySignal = new WeakMap<AbortSignal, Set<() => void>>();

/** Returns the functions that run when a signal is aborted, for the caller to modify. @internal */
export function abortHandlers(signal: AbortSignal | undefined): Set<() => void> | undefined {
  if (signal === undefined || bySignal.has(signal)) {
    return signal && bySignal.get(signal);
  }
  // JavaScript callers may pass anything, including null.
  const candidate = signal as Partial<AbortSignal> | null;
  if (typeof candidate?.addEventListener !== 'function') {
    throw wrongType('signal', 'an AbortSignal', signal);
  }
  const handlers = new Set<() => void>();
  bySignal.set(signal, handlers);
  const abort = (): void => {
    for (const handler of handlers) {
      handler();
    }
  };
  signal.addEventListener('abort', abort, { once: true });
  return handlers;
}

/** Throws {@link CancelledError} if the signal is aborted. @internal */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) {
    throw new CancelledError('the signal was aborted', { cause: signal.reason });
  }
}

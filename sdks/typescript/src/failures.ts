/** Converts the addon's failures to errors. @internal */

import type { ErrorFacts } from './error-base.js';
import { ERROR_CLASSES } from './generated-abi.js';
import { CancelledError, UnknownError } from './generated.js';
import { StreamId } from './ids.js';
import { withJson } from './json.js';
import type { Failure } from './native.js';

/** Returns the error for a failure. @internal */
export function errorOf(failure: Failure, signal?: AbortSignal): Error {
  const { producerId, sequence, streamId = 0 } = failure;
  const facts: ErrorFacts = {
    value: failure.value,
    retryable: failure.retryable,
    retryAfterMs: failure.retryAfterMs,
    reason: failure.reason,
  };
  if (producerId !== undefined && sequence !== undefined) {
    facts.appendKey = withJson({ producerId, sequence });
  }
  if (streamId !== 0) {
    facts.streamId = StreamId(Number(streamId));
  }
  const kind = ERROR_CLASSES.get(failure.number);
  if (kind === CancelledError && signal?.aborted === true) {
    facts.cause = signal.reason;
  }
  if (kind === undefined) {
    return new UnknownError(`number ${failure.number}: ${failure.detail}`, facts);
  }
  return new kind(failure.detail, facts);
}

/** Returns the addon's result, or throws its error. @internal */
export function checked<T extends object | number | bigint | string>(result: T | Failure): T {
  if (typeof result === 'object' && 'retryable' in result) {
    throw errorOf(result);
  }
  return result;
}

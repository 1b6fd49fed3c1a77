import type { RemovalNotice } from './generated-admin.js';
import type { FollowedEvent } from './events.js';
import type { WorkerOptions } from './generated-worker-options.js';
import type { SubscriptionState } from './generated.js';
import type { StreamFilter } from './types.js';

export type { WorkerOptions };

/** An event that a worker receives. */
export interface ConsumedEvent extends FollowedEvent {
  /** A key for the event's effects, which no other event has, even after a restore. */
  readonly identity: string;
}

/** The last argument of a worker's handler and of its `onRemoval`. */
export interface HandlerContext {
  /**
   * Aborted when the call exceeds `handlerTimeoutMs`, but not when the worker stops. The worker
   * still waits for the call to end.
   */
  readonly signal: AbortSignal;
}

/**
 * The options of {@link Client.consume} and {@link Client.consumeBatches}. The results of all
 * callbacks are awaited.
 */
export interface ConsumeOptions extends StreamFilter, WorkerOptions {
  /** Stops the worker after the current handler. The call then commits and resolves. */
  signal?: AbortSignal | undefined;
  /** The deadline for joining the group, in milliseconds. */
  timeoutMs?: number | undefined;
  /**
   * Deletes the program's copies of removed events. It is retried until it succeeds. A worker
   * always passes the `context`.
   */
  onRemoval?: ((notice: RemovalNotice, context?: HandlerContext) => unknown) | undefined;
  /**
   * Receives each failure, with the first event of a batch. It can classify the failure by
   * returning or throwing a `RetryLater` or `ParkEvent`. If it throws anything else, the call
   * rejects, and the attempt does not count.
   */
  onError?: ((error: unknown, event: FollowedEvent) => unknown) | undefined;
  /** Called when the worker catches up, falls behind or is disconnected. */
  onState?: ((state: SubscriptionState) => unknown) | undefined;
}

/** The options of {@link Client.consume} for typed events. */
export interface TypedConsumeOptions<E> extends ConsumeOptions {
  /** An `EventCodec`. An event that it cannot decode is a failure. */
  codec: {
    /** Returns an event's value, or `undefined` to skip it. */
    decode(event: FollowedEvent): E | undefined;
  };
}

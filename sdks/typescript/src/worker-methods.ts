import type { Caller } from './caller.js';
import type {
  ConsumeOptions,
  ConsumedEvent,
  HandlerContext,
  TypedConsumeOptions,
} from './consume-options.js';
import { consume } from './consume.js';
import { AdminMethods } from './generated-admin.js';

/** The worker group calls of {@link Client}. */
export abstract class WorkerMethods extends AdminMethods {
  readonly #caller: Caller;

  /** @internal */
  protected constructor(caller: Caller) {
    super();
    this.#caller = caller;
  }

  /**
   * Joins a worker group, and calls the handler for its share of the events, one at a time, until
   * the `signal` is aborted. Each event goes to one of the group's workers, at least once and in
   * order per subject. If the handler throws or rejects, the event is retried, and parked after
   * `maxAttempts`; throw `RetryLater` for an outage, or `ParkEvent` to park it at once.
   * Disconnecting throws {@link ClosedError}. Not available in `@kimberlite/wasm`.
   */
  consume<E>(
    group: string,
    handler: (value: E, event: ConsumedEvent, context: HandlerContext) => unknown,
    options: TypedConsumeOptions<E>,
  ): Promise<void>;
  /** Consumes events without decoding them. */
  consume(
    group: string,
    handler: (event: ConsumedEvent, context: HandlerContext) => unknown,
    options?: ConsumeOptions,
  ): Promise<void>;
  consume(group: string, handler: unknown, options: ConsumeOptions = {}): Promise<void> {
    return consume(this.#caller, group, handler, options, false);
  }

  /**
   * Like {@link Client.consume}, with up to `batchSize` events in each call, by default 100. The
   * batch omits the events that the codec ignores. If it fails, its events are delivered again as
   * batches of one.
   */
  consumeBatches<E>(
    group: string,
    handler: (batch: [value: E, event: ConsumedEvent][], context: HandlerContext) => unknown,
    options: TypedConsumeOptions<E>,
  ): Promise<void>;
  /** Consumes batches of events without decoding them. */
  consumeBatches(
    group: string,
    handler: (events: ConsumedEvent[], context: HandlerContext) => unknown,
    options?: ConsumeOptions,
  ): Promise<void>;
  consumeBatches(group: string, handler: unknown, options: ConsumeOptions = {}): Promise<void> {
    return consume(this.#caller, group, handler, options, true);
  }
}

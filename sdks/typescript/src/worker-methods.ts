import type { Caller } from './caller.js';
import type { ConsumeOptions, TypedConsumeOptions } from './consume-options.js';
import { consume } from './consume.js';
import type { FollowedEvent } from './events.js';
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
   * `maxAttempts`. Disconnecting throws {@link ClosedError}. Not available in `@kimberlite/wasm`.
   */
  consume<E>(
    group: string,
    handler: (value: E, event: FollowedEvent) => unknown,
    options: TypedConsumeOptions<E>,
  ): Promise<void>;
  /** Consumes events without decoding them. */
  consume(
    group: string,
    handler: (event: FollowedEvent) => unknown,
    options?: ConsumeOptions,
  ): Promise<void>;
  consume(group: string, handler: unknown, options: ConsumeOptions = {}): Promise<void> {
    return consume(this.#caller, group, handler, options);
  }
}

/** The iterator behind every `for await` loop of this package. @internal */

import { CancelledError } from './generated.js';
import type { PendingCalls } from './pending-calls.js';
import { queue } from './queue.js';
import { abortHandlers, checkSignal } from './signals.js';

/** A call or loop that consumes items, and may stop while it waits. @internal */
export class Consumer {
  hasLeft = false;
  /** The operation to cancel when the consumer leaves. */
  operation: number | undefined;

  constructor(readonly signal: AbortSignal | undefined) {
    // This rejects an invalid signal even if the consumer never has to wait.
    abortHandlers(signal);
  }

  get isActive(): boolean {
    return !this.hasLeft && this.signal?.aborted !== true;
  }

  check(): void {
    checkSignal(this.signal);
    if (this.hasLeft) {
      throw new CancelledError('the loop was left');
    }
  }

  leave(): void {
    this.hasLeft = true;
    if (this.operation !== undefined) {
      queue.cancel(this.operation);
    }
  }
}

/** A buffer that is shared by its consumers. Waiting never removes an item. @internal */
export interface Feed<T> {
  /** Whether an item can be taken without asking the library. */
  readonly isReady: boolean;
  readonly calls?: PendingCalls;
  take(): T;
  /**
   * Waits for an item, then calls `take` synchronously after checking the consumer. Returns
   * undefined after the last item.
   */
  whenReady<R>(consumer: Consumer, take: () => R): Promise<R | undefined>;
}

type Step<T> = IteratorResult<T, undefined>;

/**
 * Unlike a generator, it does not end after an error, and `return()` interrupts a waiting `next()`.
 * Node's streams call `return()` when they are destroyed.
 *
 * @internal
 */
export class FeedIterator<T> implements AsyncGenerator<T, undefined> {
  readonly #feed: Feed<T>;
  readonly #consumer: Consumer;
  readonly #onReturn: (() => void) | undefined;
  /** Overlapping calls of `next` run in order, each after the previous one. */
  #previous: Promise<unknown> | undefined;
  #pending = 0;

  constructor(feed: Feed<T>, signal: AbortSignal | undefined, onReturn?: () => void) {
    this.#feed = feed;
    this.#consumer = new Consumer(signal);
    this.#onReturn = onReturn;
  }

  next(): Promise<Step<T>> {
    if (this.#pending === 0 && this.#consumer.isActive && this.#feed.isReady) {
      return Promise.resolve({ done: false, value: this.#feed.take() });
    }
    return (this.#previous = this.#wait());
  }

  async #wait(): Promise<Step<T>> {
    this.#pending += 1;
    this.#feed.calls?.add();
    try {
      if (this.#pending > 1) {
        await this.#previous?.catch(() => undefined);
      }
      const value = await this.#feed.whenReady(this.#consumer, () => this.#feed.take());
      if (value !== undefined) {
        return { done: false, value };
      }
    } catch (error) {
      if (!this.#consumer.hasLeft) {
        throw error;
      }
    } finally {
      this.#pending -= 1;
      this.#feed.calls?.remove();
    }
    return { done: true, value: undefined };
  }

  return(): Promise<Step<T>> {
    this.#consumer.leave();
    this.#onReturn?.();
    return Promise.resolve({ done: true, value: undefined });
  }

  async throw(error: unknown): Promise<Step<T>> {
    await this.return();
    throw error;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

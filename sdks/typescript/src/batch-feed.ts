/** The buffer of a cursor or a page reader. @internal */

import type { ClientHandle } from './caller.js';
import { CancelledError, ClosedError } from './generated.js';
import type { Consumer, Feed } from './iterators.js';
import { abortHandlers } from './signals.js';

/** @internal */
export interface BatchSource<T> {
  /** Returns the next batch, or undefined after the last. A cancelled call consumes nothing. */
  fetch(signal: AbortSignal | undefined): Promise<readonly T[] | undefined>;
  close(): void;
}

/** Closes the sources of feeds that were collected without being closed. */
const forgotten = new FinalizationRegistry((source: BatchSource<unknown>) => {
  source.close();
});

/** Fetches one batch at a time, and only when the buffer is empty. @internal */
export class BatchFeed<T> implements Feed<T> {
  readonly #client: ClientHandle;
  readonly #source: BatchSource<T>;
  #items: readonly T[] = [];
  #index = 0;
  /** During a fetch, the functions that wake the other consumers. */
  #waiters: Set<() => void> | undefined;
  #isAtEnd = false;
  #isClosed = false;
  /** Rethrown by later calls, so that a truncated result never looks complete. */
  #failure: { error: unknown } | undefined;

  /** `source` must not refer to the feed, which would then never be collected. */
  constructor(client: ClientHandle, source: BatchSource<T>) {
    this.#client = client;
    this.#source = source;
    forgotten.register(this, source, this);
  }

  get isReady(): boolean {
    return this.#index < this.#items.length && !this.#isClosed && !this.#client.isClosed;
  }

  take(): T {
    return this.#items[this.#index++] as T;
  }

  takeRest(): readonly T[] {
    const rest = this.#items.slice(this.#index);
    this.#items = [];
    return rest;
  }

  async whenReady<R>(consumer: Consumer, take: () => R): Promise<R | undefined> {
    for (;;) {
      if (this.#isClosed) {
        throw new ClosedError('the cursor is closed');
      }
      if (this.#isAtEnd) {
        return undefined;
      }
      consumer.check();
      this.#client.checkOpen();
      if (this.#failure !== undefined) {
        throw this.#failure.error;
      }
      if (this.isReady) {
        return take();
      }
      const { signal } = consumer;
      await (this.#waiters === undefined ? this.#fill(signal) : woken(this.#waiters, signal));
    }
  }

  async #fill(signal: AbortSignal | undefined): Promise<void> {
    const waiters = (this.#waiters = new Set<() => void>());
    try {
      const items = await this.#source.fetch(signal);
      this.#items = items ?? [];
      this.#index = 0;
      this.#isAtEnd = items === undefined;
    } catch (error) {
      this.#failure = error instanceof CancelledError ? undefined : { error };
      throw error;
    } finally {
      if (this.#isAtEnd || this.#failure !== undefined) {
        this.#source.close();
      }
      this.#waiters = undefined;
      for (const wake of waiters) {
        wake();
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#items = [];
    forgotten.unregister(this);
    this.#source.close();
  }
}

function woken(waiters: Set<() => void>, signal: AbortSignal | undefined): Promise<void> {
  const handlers = abortHandlers(signal);
  return new Promise((resolve) => {
    const wake = (): void => {
      waiters.delete(wake);
      handlers?.delete(wake);
      resolve();
    };
    waiters.add(wake);
    handlers?.add(wake);
  });
}

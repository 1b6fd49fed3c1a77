import './dispose.js';
import { type Answer, queue, run } from './queue.js';
import { Feed } from './feeds.js';
import { type Page, type Position, type StreamEvent, memoryOf, somePageOf } from './page.js';
import { Cells, columnsOf } from './rows.js';
import { checked } from './failures.js';
import type { Buffer } from './platform.js';
import type { CallOptions, Column, PageOptions } from './types.js';
import type { Started, U64 } from './native.js';

/**
 * These close objects that were collected without being closed, so that the database does not keep
 * them until the process ends. They only hold handles: a function created in a constructor would
 * keep its `this` alive, which would then never be collected.
 */
const forgottenCursors = new FinalizationRegistry((handle: U64) => {
  queue.cursorClose(handle);
});
const forgottenReaders = new FinalizationRegistry((handle: U64) => {
  queue.readerClose(handle);
});

/** The rows of a query, read in batches. Created by {@link Client.queryCursor}. */
export class Cursor<R> implements AsyncIterable<R>, AsyncDisposable {
  readonly #handle: U64;
  readonly #owner: object;
  readonly #feed: Feed<R>;
  readonly #bigints: boolean;
  /** The columns in order. */
  readonly columns: readonly Column[];
  /** The position that the rows reflect. */
  readonly position: Position;

  /** @internal */
  constructor(handle: U64, owner: object, bigints: boolean, signal: AbortSignal | undefined) {
    const schema = checked(queue.cursorSchema(handle));
    this.columns = columnsOf(schema.columns);
    this.position = Number(schema.position);
    this.#handle = handle;
    this.#owner = owner;
    this.#bigints = bigints;
    this.#feed = new Feed(() => this.#batch(signal));
    forgottenCursors.register(this, handle, this);
  }

  #batch(signal: AbortSignal | undefined): Promise<readonly R[] | undefined> {
    const decode = (answer: Answer): readonly R[] | undefined => {
      if (answer.payload === undefined) {
        return undefined;
      }
      const packed = answer.payload as Buffer;
      const { columns, position } = this;
      const cells = new Cells(answer.number(0), packed, columns, position, this.#bigints);
      return cells.rows<R>();
    };
    const start = (tag: number) => queue.cursorNext(this.#handle, tag);
    return run([this, this.#owner], start, decode, signal);
  }

  /** Returns the next rows, or undefined after the last. */
  async nextRows(options: Pick<CallOptions, 'signal'> = {}): Promise<readonly R[] | undefined> {
    const rest = this.#feed.rest();
    return rest.length > 0 ? rest : this.#batch(options.signal);
  }

  /**
   * Iterates over the rows. Leaving the loop closes the cursor, because an unfinished statement
   * uses one of the few that the database runs at a time.
   */
  [Symbol.asyncIterator](): AsyncIterator<R, undefined> {
    return {
      next: () => this.#feed.next(),
      return: () => {
        this.close();
        this.#feed.rest();
        return Promise.resolve({ done: true, value: undefined });
      },
    };
  }

  /** Stops the query. Closing it again does nothing. */
  close(): void {
    forgottenCursors.unregister(this);
    queue.cursorClose(this.#handle);
  }

  /** Closes it at the end of an `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }
}

/**
 * Iterates over a stream's pages. The reader is created with the first page, and closed with the
 * loop. @internal
 */
export async function* pagesOf(
  open: () => U64,
  owner: object,
  options: PageOptions,
): AsyncGenerator<Page, undefined> {
  const reader = open();
  // It lives as long as this generator, which may be abandoned without being closed.
  const alive = {};
  forgottenReaders.register(alive, reader, alive);
  let memory: ArrayBuffer | undefined;
  const start = (tag: number): Started => queue.readerNext(reader, tag, memory);
  try {
    for (;;) {
      const page = await run(owner, start, somePageOf, options.signal);
      if (page === undefined) {
        return undefined;
      }
      yield page;
      memory = options.borrow === true ? memoryOf(page) : undefined;
    }
  } finally {
    forgottenReaders.unregister(alive);
    queue.readerClose(reader);
  }
}

/** Iterates over the events of pages. @internal */
export function eventsOf(
  pages: AsyncGenerator<Page, undefined>,
): AsyncIterableIterator<StreamEvent, undefined> {
  const feed = new Feed(async () => {
    const { value } = await pages.next();
    return value?.events;
  });
  return {
    next: () => feed.next(),
    // Leaving the loop closes the reader.
    return: async () => {
      await pages.return(undefined);
      // After its end, an iterator returns nothing more, not even the rest of a page.
      feed.rest();
      return { done: true, value: undefined };
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

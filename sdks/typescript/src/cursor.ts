import { BatchFeed, type BatchSource } from './batch-feed.js';
import type { ClientHandle } from './caller.js';
import { checked } from './failures.js';
import type { Position } from './ids.js';
import { Consumer, FeedIterator } from './iterators.js';
import type { U64 } from './native.js';
import { checkKnown } from './options.js';
import type { Buffer } from './platform.js';
import { type Answer, queue, run } from './queue.js';
import { Cells, columnsOf } from './rows.js';
import type { CallOptions, Column } from './types.js';

function rowSource<R>(
  handle: U64,
  columns: readonly Column[],
  position: Position,
  bigints: boolean,
): BatchSource<R> {
  const decode = (answer: Answer): R[] | undefined => {
    const packed = answer.payload as Buffer | undefined;
    return packed && new Cells(answer.number(0), packed, columns, position, bigints).rows<R>();
  };
  return {
    fetch: (signal) => run(undefined, (tag) => queue.cursorNext(handle, tag), decode, signal),
    close: () => {
      queue.cursorClose(handle);
    },
  };
}

/** The rows of a query, read in batches. Created by {@link Client.queryCursor}. */
export class Cursor<R> implements AsyncIterable<R>, AsyncDisposable {
  readonly #feed: BatchFeed<R>;
  readonly #signal: AbortSignal | undefined;
  /** The columns in order. */
  readonly columns: readonly Column[];
  /** The position that the rows reflect. */
  readonly position: Position;

  /** @internal */
  constructor(handle: U64, client: ClientHandle, bigints: boolean, signal?: AbortSignal) {
    const schema = checked(queue.cursorSchema(handle));
    this.columns = columnsOf(schema.columns);
    this.position = Number(schema.position);
    this.#signal = signal;
    this.#feed = new BatchFeed(client, rowSource(handle, this.columns, this.position, bigints));
  }

  /** Returns the next rows, or undefined after the last. A cancelled call loses no rows. */
  async nextRows(options: Pick<CallOptions, 'signal'> = {}): Promise<readonly R[] | undefined> {
    checkKnown(options, 'options', ['signal']);
    return await this.#feed.whenReady(new Consumer(options.signal), () => this.#feed.takeRest());
  }

  /**
   * Iterates over the rows. Leaving the loop closes the cursor, because an unfinished statement
   * uses one of the few that the database runs at a time.
   */
  [Symbol.asyncIterator](): AsyncIterator<R, undefined> {
    return new FeedIterator(this.#feed, this.#signal, () => {
      this.close();
    });
  }

  /** Stops the query. Closing it again does nothing. */
  close(): void {
    this.#feed.close();
  }

  /** Closes it at the end of an `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }
}

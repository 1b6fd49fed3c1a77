/** Converts the options of reads, and iterates over a stream. @internal */

import { PAGE_EVENTS } from './generated-abi.js';
import { addon } from './addon.js';
import { deadline, flag, targetStream, u64 } from './arguments.js';
import { BatchFeed, type BatchSource } from './batch-feed.js';
import type { Caller } from './caller.js';
import type { EventDecoder } from './event-decoder.js';
import type { StreamEvent } from './events.js';
import { checked } from './failures.js';
import { eventFilterOf } from './filters.js';
import { packRead } from './generated-options.js';
import type { StreamId } from './ids.js';
import { FeedIterator } from './iterators.js';
import type { NativeRead, Started, U64 } from './native.js';
import { OPTIONS } from './option-names.js';
import { checkKnown } from './options.js';
import { type Page, type PageMemory, buffersOf, pageOf } from './page.js';
import { type Answer, queue } from './queue.js';
import type { PageOptions, RangeOptions } from './types.js';

/** Converts a read of at most `events` events. @internal */
export function readOf(options: RangeOptions, events: U64): NativeRead {
  const { flags, numbers } = packRead(options);
  return [
    u64(options.fromOffset ?? 0, 'fromOffset'),
    events,
    u64(options.maxBytes ?? 0, 'maxBytes'),
    eventFilterOf(options),
    u64(options.minPosition ?? 0, 'minPosition'),
    flag(options.stale, 'stale'),
    flags,
    numbers,
  ];
}

/** Reads a stream's pages. The library's reader is opened by the first fetch. */
class PageSource implements BatchSource<Page> {
  #reader: U64 | undefined;
  /** The memory of a borrowed page, which the next fetch releases. */
  #borrowed: PageMemory = [];

  constructor(
    private readonly caller: Caller,
    private readonly stream: StreamId | string,
    private readonly options: PageOptions,
    private readonly canBorrow: boolean,
  ) {}

  #open(): U64 {
    const { options } = this;
    checkKnown(options, 'options', OPTIONS.pages);
    const read = readOf(options, u64(options.pageEvents ?? PAGE_EVENTS, 'pageEvents'));
    const [stream, timeoutMs] = [targetStream(this.stream), deadline(options.timeoutMs)];
    return checked(
      this.caller.withHandle((client) => queue.reader(client, stream, timeoutMs, ...read)),
    );
  }

  fetch(signal: AbortSignal | undefined): Promise<readonly Page[] | undefined> {
    const reader = (this.#reader ??= this.#open());
    const zeroCopy = flag(this.options.zeroCopy, 'zeroCopy');
    const borrows = flag(this.options.borrow, 'borrow') && this.canBorrow;
    for (const part of buffersOf(this.#borrowed)) {
      // It is empty if the program has transferred it.
      if (part.length > 0) {
        addon.detach(part.buffer as ArrayBuffer);
      }
    }
    const decode = (answer: Answer): readonly Page[] | undefined => {
      const memory = answer.payload as PageMemory | undefined;
      this.#borrowed = borrows ? (memory ?? []) : [];
      return memory && [pageOf(answer)];
    };
    const start = (tag: number): Started => queue.readerNext(reader, zeroCopy, tag);
    return this.caller.client.run('read', this.stream, this, start, decode, signal);
  }

  close(): void {
    if (this.#reader !== undefined) {
      queue.readerClose(this.#reader);
    }
  }
}

/** Few enough to be garbage before the next collection. */
const DECODED_EVENTS = 256;

function eventSource(pages: PageSource): BatchSource<StreamEvent> {
  let events: EventDecoder | undefined;
  return {
    async fetch(signal) {
      if (events === undefined || events.remaining === 0) {
        const page = (await pages.fetch(signal))?.[0];
        events = page?.decoder();
      }
      return events?.take(DECODED_EVENTS);
    },
    close() {
      events = undefined;
      pages.close();
    },
  };
}

function iteration<T>(sourceOf: (pages: PageSource) => BatchSource<T>, canBorrow: boolean) {
  return (caller: Caller, stream: StreamId | string, options: PageOptions): FeedIterator<T> => {
    const source = sourceOf(new PageSource(caller, stream, options, canBorrow));
    const feed = new BatchFeed(caller.client, source);
    // Invalid options, including null, are reported by the first `next`.
    return new FeedIterator(feed, (options as PageOptions | null)?.signal, () => {
      feed.close();
    });
  };
}

/** Iterates over a stream's pages. @internal */
export const pagesOf = iteration((pages) => pages, true);

/** Iterates over a stream's events, which remain valid after the loop. @internal */
export const eventsOf = iteration(eventSource, false);

import './dispose.js';
import { FOREVER } from './abi.js';
import { deadline, u64, wrongType } from './arguments.js';
import { Feed } from './feeds.js';
import { nativePlaceOf, placeOf } from './filters.js';
import type { NativePlace, Started, U64 } from './native.js';
import { type FollowedEvent, type StreamEvent, somePageOf } from './page.js';
import { queue, run } from './queue.js';
import type { CallOptions, Place } from './types.js';

/** Closes subscriptions that were collected without being closed. */
const forgottenSubscriptions = new FinalizationRegistry((handle: U64) => {
  queue.subscriptionClose(handle);
});

/** How long to wait for events, and how to cancel the wait. */
export interface NextOptions {
  /** How long to wait, in milliseconds; by default without a limit. */
  timeoutMs?: number | undefined;
  /** Cancels the call, without losing an event. */
  signal?: AbortSignal | undefined;
}

/**
 * The events that are there, then each new event as it is committed. Created by
 * {@link Client.subscribe} for one stream, and by {@link Client.follow} for many.
 *
 * It survives reconnects, and neither skips nor repeats an event: after a loop that was left early,
 * the next one continues at the same point. Waiting for events keeps the process alive.
 */
export class Subscription<E extends StreamEvent = StreamEvent>
  implements AsyncIterable<E>, AsyncDisposable
{
  readonly #handle: U64;
  readonly #owner: object;
  readonly #feed: Feed<E>;
  /** The library's place when it was last idle; the feed's last event, if any, is later. */
  #place: NativePlace = { position: 0, streamId: 0, offset: 0 };
  /** The calls of `nextEvents` that wait. */
  #waiting = 0;

  /** @internal */
  constructor(handle: U64, owner: object, signal: AbortSignal | undefined) {
    this.#handle = handle;
    this.#owner = owner;
    this.#feed = new Feed(() => this.#events(FOREVER, signal));
    forgottenSubscriptions.register(this, handle, this);
    this.#takePlace();
  }

  /** @internal */
  static handleOf(subscription: Subscription): U64 {
    return subscription.#handle;
  }

  async #events(timeoutMs: U64, signal?: AbortSignal): Promise<readonly E[] | undefined> {
    const start = (tag: number) => queue.subscriptionNext(this.#handle, timeoutMs, tag);
    const page = await run([this, this.#owner], start, somePageOf, signal);
    return page?.events as readonly E[] | undefined;
  }

  /** Takes over the library's place, unless the subscription is closed. */
  #takePlace(): void {
    const place = queue.subscriptionPlace(this.#handle);
    if ('offset' in place) {
      this.#place = place;
      this.#feed.last = undefined;
    }
  }

  /**
   * The place after the last event that the program has received, from which {@link Client.follow}
   * can continue. Between calls it also moves past events that did not pass the filter. For a
   * subscription to one stream only its `offset` counts.
   */
  get place(): Place {
    // Otherwise the library's place may be beyond events that the program has yet to receive.
    if (this.#waiting === 0 && this.#feed.isIdle) {
      this.#takePlace();
    }
    const { last } = this.#feed;
    const after = last && (last.nextPlace ?? { ...this.#place, offset: last.offset + 1 });
    return placeOf(after ?? this.#place);
  }

  /** Returns the next events as soon as there are any, or an empty array if none arrive in time. */
  async nextEvents(options: NextOptions = {}): Promise<readonly E[]> {
    let events = this.#feed.rest();
    if (events.length === 0) {
      const { timeoutMs, signal } = options;
      const wait = timeoutMs === undefined ? FOREVER : u64(timeoutMs, 'timeoutMs');
      this.#waiting += 1;
      try {
        events = (await this.#events(wait, signal)) ?? [];
      } finally {
        this.#waiting -= 1;
      }
    }
    this.#feed.last = events.at(-1) ?? this.#feed.last;
    return events;
  }

  /** Iterates over the events as they arrive. */
  [Symbol.asyncIterator](): AsyncIterator<E, undefined> {
    return { next: () => this.#feed.next() };
  }

  /**
   * Ends the subscription; a waiting call fails with {@link ClosedError}. Closing it again does
   * nothing.
   */
  close(): void {
    forgottenSubscriptions.unregister(this);
    queue.subscriptionClose(this.#handle);
  }

  /** Closes it at the end of an `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }
}

/**
 * A follower whose place the database keeps under a name. Created by {@link Client.reader}; closing
 * it releases the name for another owner.
 *
 * It delivers each event at least once: the next owner begins after the last commit.
 */
export class NamedReader extends Subscription<FollowedEvent> {
  /**
   * Stores that an event and all before it have been handled, or all before a place, and returns
   * once that is durable. A commit before the stored place changes nothing. Throws
   * {@link ReaderTakenError} if the reader has another owner by now, or was deleted.
   */
  async commit(handled: FollowedEvent | Place, options: CallOptions = {}): Promise<void> {
    if (typeof handled !== 'object' || (handled as unknown) === null) {
      throw wrongType('handled', 'an event of this reader or a Place', handled);
    }
    const place = nativePlaceOf('nextPlace' in handled ? handled.nextPlace : handled, 'handled');
    const start = (tag: number): Started =>
      queue.commit(Subscription.handleOf(this), place, deadline(options.timeoutMs), tag);
    await run(this, start, () => undefined, options.signal);
  }
}

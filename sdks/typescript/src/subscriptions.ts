import { deadline, u64, wrongType } from './arguments.js';
import type { Caller } from './caller.js';
import type { FollowedEvent, StreamEvent } from './events.js';
import { nativePlaceOf } from './filters.js';
import { packSubscribe } from './generated-options.js';
import type { SubscriptionState } from './generated.js';
import { Consumer, FeedIterator } from './iterators.js';
import type { NativeSubscription, PackedOptions, Started } from './native.js';
import { OPTIONS } from './option-names.js';
import { checkKnown } from './options.js';
import { queue } from './queue.js';
import { checkSignal } from './signals.js';
import { SubscriptionFeed } from './subscription-feed.js';
import type { CallOptions, Place, StateOptions } from './types.js';

/** Opens a subscription of any kind. @internal */
export async function openFeed<E extends StreamEvent>(
  name: string,
  target: unknown,
  caller: Caller,
  request: Omit<NativeSubscription, keyof PackedOptions>,
  options: StateOptions,
  packed = packSubscribe(options),
): Promise<SubscriptionFeed<E>> {
  const { onState, signal } = options;
  if (onState !== undefined && typeof onState !== 'function') {
    throw wrongType('onState', 'a function', onState);
  }
  const handle = await caller.run(
    name,
    target,
    (client, timeoutMs, tag) => queue.subscribe(client, { ...request, ...packed }, timeoutMs, tag),
    (answer) => answer.exact(0),
    options,
  );
  try {
    // A cancellation that came too late for the library must not leave a lease behind.
    checkSignal(signal);
    return new SubscriptionFeed(handle, caller.client, onState);
  } catch (error) {
    queue.subscriptionClose(handle);
    throw error;
  }
}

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
  readonly #feed: SubscriptionFeed<E>;
  readonly #signal: AbortSignal | undefined;

  /** @internal */
  constructor(feed: SubscriptionFeed<E>, signal: AbortSignal | undefined) {
    this.#feed = feed;
    this.#signal = signal;
  }

  /** @internal */
  protected get feed(): SubscriptionFeed<E> {
    return this.#feed;
  }

  /** Whether the program has caught up or is disconnected, as of its last request for events. */
  get state(): SubscriptionState {
    return this.#feed.state;
  }

  /**
   * Whether the last event received was the last of its transaction or append. Prefer
   * {@link StreamEvent.endsTransaction}, which is also correct behind a buffer.
   */
  get atTransactionEnd(): boolean {
    return this.#feed.atTransactionEnd;
  }

  /**
   * The place after the last event that the program has received, from which {@link Client.follow}
   * can continue. While it waits, it also moves past events that did not pass the filter. For a
   * subscription to one stream only its `offset` counts. Behind a buffer, such as `Readable.from`,
   * it runs ahead of the handler: commit the event, or save its `nextPlace`.
   */
  get place(): Place {
    return this.#feed.place;
  }

  /**
   * Returns the next events as soon as there are any, or an empty array if none arrive in time. The
   * array never ends inside a transaction. At the end of a bounded subscription, it is empty and
   * {@link Subscription.state} is `Closed`.
   */
  async nextEvents(options: NextOptions = {}): Promise<readonly E[]> {
    checkKnown(options, 'options', OPTIONS.call);
    const { timeoutMs, signal } = options;
    const waitMs = timeoutMs === undefined ? Infinity : Number(u64(timeoutMs, 'timeoutMs'));
    const feed = this.#feed;
    feed.calls.add();
    try {
      return (await feed.whenReady(new Consumer(signal), () => feed.takeRest(), waitMs)) ?? [];
    } finally {
      feed.calls.remove();
    }
  }

  /**
   * Iterates over the events as they arrive. The iterator's `return()` interrupts a waiting
   * `next()` without losing an event, and leaves the subscription open.
   */
  [Symbol.asyncIterator](): AsyncIterator<E, undefined> {
    return new FeedIterator(this.#feed, this.#signal);
  }

  /**
   * Closes the subscription. No further event is delivered: calls and loops throw
   * {@link ClosedError}. Commits that have started still finish. Closing it again does nothing.
   */
  close(): void {
    this.#feed.close();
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
    checkKnown(options, 'options', OPTIONS.call);
    if (typeof handled !== 'object' || (handled as unknown) === null) {
      throw wrongType('handled', 'an event of this reader or a Place', handled);
    }
    const place = nativePlaceOf('nextPlace' in handled ? handled.nextPlace : handled, 'handled');
    const start = (tag: number): Started =>
      queue.commit(this.feed.handle, place, deadline(options.timeoutMs), tag);
    try {
      await this.feed.client.run(
        'commit_reader',
        undefined,
        this,
        start,
        () => undefined,
        options.signal,
      );
    } catch (error) {
      // The lease may be lost.
      this.feed.invalidate();
      throw error;
    }
  }
}

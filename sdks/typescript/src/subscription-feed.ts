/** The buffer of a subscription, which all its loops and calls share. @internal */

import { DeliveryAction, FOREVER } from './generated-abi.js';
import type { ClientHandle } from './caller.js';
import { nowMs, soon } from './clock.js';
import type { EventDecoder } from './event-decoder.js';
import type { StreamEvent } from './events.js';
import { checked, errorOf } from './failures.js';
import { placeOf } from './filters.js';
import { ClosedError, SubscriptionState } from './generated.js';
import type { Consumer, Feed } from './iterators.js';
import type { Delivery, NativePlace, Started, U64 } from './native.js';
import { pageOf } from './page.js';
import { PendingCalls } from './pending-calls.js';
import { queue, run } from './queue.js';
import type { Place, StateOptions } from './types.js';

/** After this time without waiting, a consumer lets the event loop run before it polls again. */
const TURN_MS = 2;

/** Closes subscriptions that were collected without being closed. */
const forgotten = new FinalizationRegistry((handle: U64) => {
  queue.subscriptionClose(handle);
});

/** @internal */
export class SubscriptionFeed<E extends StreamEvent> implements Feed<E> {
  readonly calls = new PendingCalls();
  readonly #onState: StateOptions['onState'];
  /** The undelivered events, if there are any. */
  #events: EventDecoder | undefined;
  /** The last event that was delivered, if the buffer has further events. */
  #last: E | undefined;
  /** Until when buffered events may be delivered without confirming a named reader's lease. */
  #validUntilMs = 0;
  #yieldAtMs = 0;
  #isClosed = false;
  #state: SubscriptionState = SubscriptionState.CatchingUp;
  /** The state and the place that apply once the buffer is empty. */
  #pageState = this.#state;
  #place: NativePlace;

  constructor(
    readonly handle: U64,
    readonly client: ClientHandle,
    onState: StateOptions['onState'],
  ) {
    this.#onState = onState;
    forgotten.register(this, handle, this);
    this.#place = checked(queue.subscriptionPlace(handle));
  }

  get #isOpen(): boolean {
    return !this.#isClosed && !this.client.isClosed;
  }

  get #hasEvents(): boolean {
    return this.#events !== undefined;
  }

  get state(): SubscriptionState {
    return this.#isOpen ? this.#state : SubscriptionState.Closed;
  }

  get place(): Place {
    const last = this.#last;
    const after = last && (last.nextPlace ?? { ...this.#place, offset: last.offset + 1 });
    return placeOf(after ?? this.#place);
  }

  get atTransactionEnd(): boolean {
    return this.#last?.endsTransaction ?? true;
  }

  get isReady(): boolean {
    const untilMs = this.#validUntilMs;
    return this.#hasEvents && this.#isOpen && (untilMs === Infinity || nowMs() < untilMs);
  }

  take(): E {
    const events = this.#events;
    if (events === undefined) {
      throw new RangeError('the subscription has no buffered event');
    }
    const event = events.next() as E;
    (event as { endsTransaction?: boolean }).endsTransaction = events.atTransactionEnd;
    this.#last = event;
    if (events.remaining === 0) {
      this.#events = this.#last = undefined;
      this.#state = this.#pageState;
    }
    return event;
  }

  takeRest(): readonly E[] {
    const rest: E[] = [];
    while (this.#hasEvents) {
      rest.push(this.take());
    }
    return rest;
  }

  /** Returns undefined if no event arrives within the timeout, and at the end. */
  async whenReady<R>(
    consumer: Consumer,
    take: () => R,
    timeoutMs = Infinity,
  ): Promise<R | undefined> {
    const deadlineMs = nowMs() + timeoutMs;
    await this.shareEventLoop();
    for (;;) {
      consumer.check();
      this.client.checkOpen();
      if (this.#isClosed) {
        throw new ClosedError('the subscription is closed');
      }
      if (this.isReady) {
        return take();
      }
      const { action, state, ticket } = this.#poll();
      if (action === DeliveryAction.Page || action === DeliveryAction.Resume) {
        return take();
      }
      if (action === DeliveryAction.State) {
        this.#state = state;
        const result = this.#onState?.call(undefined, state);
        if (result !== undefined) {
          await Promise.resolve(result);
        }
        continue;
      }
      const leftMs = Math.ceil(deadlineMs - nowMs());
      if (leftMs <= 0 || state === SubscriptionState.Closed) {
        return undefined;
      }
      await this.#wait(consumer, ticket, Number.isSafeInteger(leftMs) ? leftMs : FOREVER);
    }
  }

  /** Whether the consumer has used up its turn on the event loop. */
  get mustYield(): boolean {
    return nowMs() >= this.#yieldAtMs;
  }

  /** A backlog is consumed in microtasks, which would otherwise starve timers and sockets. */
  async shareEventLoop(): Promise<void> {
    if (this.mustYield) {
      await new Promise<void>((resolve) => soon(resolve));
      this.#yieldAtMs = nowMs() + TURN_MS;
    }
  }

  #poll(): Delivery {
    const [startMs, wasEmpty] = [nowMs(), !this.#hasEvents];
    const delivery = queue.subscriptionPoll(this.handle, !wasEmpty);
    if ('retryable' in delivery) {
      // Undelivered events stay out of reach, but still determine the place.
      this.invalidate();
      this.#state = SubscriptionState.Closed;
      throw errorOf(delivery);
    }
    const { validMs, numbers, bytes } = delivery;
    this.#validUntilMs = validMs === FOREVER ? Infinity : startMs + Number(validMs);
    if (delivery.action === DeliveryAction.Page) {
      const page = pageOf({ number: (index) => Number(numbers[index]), payload: bytes });
      this.#events = page.decoder();
      this.#pageState = delivery.state;
    }
    if (wasEmpty) {
      this.#place = delivery.place;
    }
    return delivery;
  }

  async #wait(consumer: Consumer, ticket: U64, timeoutMs: U64): Promise<void> {
    const start = (tag: number): Started => {
      const started = queue.subscriptionWait(this.handle, ticket, timeoutMs, tag);
      consumer.operation = typeof started === 'number' ? started : undefined;
      return started;
    };
    this.calls.waiting += 1;
    try {
      await run(this, start, () => undefined, consumer.signal);
    } finally {
      this.calls.waiting -= 1;
      consumer.operation = undefined;
    }
    this.#yieldAtMs = nowMs() + TURN_MS;
  }

  /** Requires the library's confirmation before another event is delivered. */
  invalidate(): void {
    this.#validUntilMs = 0;
  }

  close(): void {
    this.#isClosed = true;
    forgotten.unregister(this);
    queue.subscriptionClose(this.handle);
  }
}

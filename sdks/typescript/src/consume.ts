/** Runs a handler in a worker group. `@kimberlite/wasm` replaces this file. @internal */

import { DEFAULT_BATCH_SIZE, HANDLER_STOPPED, HandlerOutcome } from './generated-abi.js';
import { parseRemovalNotice } from './generated-admin.js';
import { text, u64, wrongType } from './arguments.js';
import type { Caller } from './caller.js';
import { later, nowMs } from './clock.js';
import type { ConsumedEvent, HandlerContext, TypedConsumeOptions } from './consume-options.js';
import { checked, errorOf } from './failures.js';
import { startPlaceOf, streamFilterOf } from './filters.js';
import { WORKER_OPTIONS, packWorker } from './generated-worker-options.js';
import { CancelledError, InvalidArgumentError, SystemEventType } from './generated.js';
import { ParkEvent, RetryLater } from './handler-signals.js';
import { type Feed, FeedIterator } from './iterators.js';
import type { Failure, NativeFilter, NativeQueue, PackedOptions, Started, U64 } from './native.js';
import { checkKnown } from './options.js';
import { queue, run } from './queue.js';
import type { SubscriptionFeed } from './subscription-feed.js';
import { openFeed } from './subscriptions.js';

type Options = Partial<TypedConsumeOptions<unknown>>;
/** The events of one call of the handler, which are settled as a whole. */
type Events = readonly [ConsumedEvent, ...ConsumedEvent[]];
type Handle = (events: Events, context: HandlerContext) => unknown;

/** Only the native addon has these methods. */
interface WorkerQueue extends NativeQueue {
  settle(worker: U64, outcome: number, errorType: string | undefined): Failure | null;
  nextInPage(worker: U64): number | Failure;
  leave(worker: U64, tag: number): Started;
}

const NAMES = [
  ...(['prefix', 'dataClasses', 'types', 'subjects', 'signal', 'timeoutMs'] as const),
  ...(['codec', 'onRemoval', 'onError', 'onState'] as const),
  ...WORKER_OPTIONS,
] satisfies (keyof Options)[];

function dispatcher(handler: unknown, options: Options, takesBatches: boolean): Handle {
  const { codec, onRemoval, onError } = options;
  for (const [name, value] of Object.entries({ handler, onRemoval, onError })) {
    if (typeof value !== 'function' && (value !== undefined || name === 'handler')) {
      throw wrongType(name, 'a function', value);
    }
  }
  if (codec !== undefined && typeof Reflect.get(Object(codec) as object, 'decode') !== 'function') {
    throw wrongType('codec', 'an EventCodec', codec);
  }
  const call = handler as (...values: unknown[]) => unknown;
  return (events, context) => {
    const [first] = events;
    if (onRemoval !== undefined && first.type === SystemEventType.Removal) {
      return onRemoval(parseRemovalNotice(first.data.toString()), context);
    }
    if (codec === undefined) {
      return call(takesBatches ? [...events] : first, context);
    }
    if (!takesBatches) {
      const value = codec.decode(first);
      return value === undefined ? undefined : call(value, first, context);
    }
    const pairs = events
      .map((event) => [codec.decode(event), event] as const)
      .filter(([value]) => value !== undefined);
    return pairs[0] && call(pairs, context);
  };
}

/**
 * A context is expensive to create, so calls share one until its signal is read. That signal is
 * never aborted, but sharing it would accumulate the handlers' listeners.
 */
function withoutDeadline(handle: Handle): (events: Events) => unknown {
  let unread: HandlerContext | undefined;
  const create = (): HandlerContext => {
    const controller = new AbortController();
    return {
      get signal() {
        unread = undefined;
        return controller.signal;
      },
    };
  };
  return (events) => handle(events, (unread ??= create()));
}

/** Gives each call its own signal, so that a deadline cannot affect another call. */
async function withDeadline(handle: Handle, events: Events, timeoutMs: number): Promise<unknown> {
  const deadline = new AbortController();
  const abort = (): void => {
    deadline.abort(new DOMException('the handler has exceeded handlerTimeoutMs', 'TimeoutError'));
  };
  // A timer can fire up to 1 ms early, when the library would not yet report a HandlerTimeout.
  const abortAtMs = nowMs() + timeoutMs + 1;
  let needsTimer = true;
  let cancel: (() => void) | undefined;
  const startTimer = (): void => {
    const leftMs = Math.ceil(abortAtMs - nowMs());
    if (leftMs > 0) {
      cancel = later(leftMs, abort);
    } else {
      abort();
    }
  };
  try {
    return await handle(events, {
      // A handler that ignores the signal pays neither for it nor for its timer.
      get signal() {
        if (needsTimer) {
          needsTimer = false;
          startTimer();
        }
        return deadline.signal;
      },
    });
  } finally {
    needsTimer = false;
    cancel?.();
  }
}

/** This ignores the `name` property, which in a thrown object could be a person's. */
function typeOf(error: unknown): string {
  const prototype = Object.getPrototypeOf(Object(error)) as { constructor?: unknown } | null;
  return typeof prototype?.constructor === 'function' ? prototype.constructor.name : 'Object';
}

/** Calling a generator function does not run its body, so its event must not be committed. */
function rejectGenerator(result: unknown): void {
  const tag = (result as { [Symbol.toStringTag]?: unknown } | undefined)?.[Symbol.toStringTag];
  if (tag === 'Generator' || tag === 'AsyncGenerator') {
    throw new TypeError('a callback returned a generator, which never runs; use a plain function');
  }
}

const isSignal = (value: unknown): value is RetryLater | ParkEvent =>
  value instanceof RetryLater || value instanceof ParkEvent;

const causeOf = (value: unknown): unknown => (isSignal(value) ? value.cause : undefined);

/** Reports a failure to `onError`, and returns its outcome and the error type to store. */
async function classify(
  error: unknown,
  event: ConsumedEvent,
  onError: Options['onError'],
): Promise<[HandlerOutcome, string]> {
  let result: unknown;
  try {
    result = await onError?.(error, event);
  } catch (thrown) {
    if (!isSignal(thrown)) {
      throw thrown;
    }
    result = thrown;
  }
  rejectGenerator(result);
  const errorType = typeOf(causeOf(result) ?? causeOf(error) ?? error);
  const signal = [result, error].find(isSignal);
  if (signal === undefined) {
    return [HandlerOutcome.Failed, errorType];
  }
  return [signal instanceof ParkEvent ? HandlerOutcome.Park : HandlerOutcome.RetryLater, errorType];
}

/** Returns one event of a page, which can end inside a transaction. */
function alone(page: Events, index: number): Events {
  const event = page[index] as ConsumedEvent & { endsTransaction: boolean };
  // The handler must not wait for the page's next event, which may go to another worker.
  event.endsTransaction = true;
  return [event];
}

async function work(
  feed: SubscriptionFeed<ConsumedEvent>,
  handle: Handle,
  { signal, onError, handlerTimeoutMs }: Options,
  takesBatches: boolean,
): Promise<void> {
  const isStopped = (): boolean => signal?.aborted === true;
  const timeoutMs = Number(u64(handlerTimeoutMs ?? 0, 'handlerTimeoutMs'));
  const call =
    timeoutMs === 0
      ? withoutDeadline(handle)
      : (events: Events): unknown => withDeadline(handle, events, timeoutMs);
  const pages: Feed<Events> = {
    isReady: false,
    calls: feed.calls,
    take: () => feed.takeRest() as Events,
    whenReady: (consumer, take) => feed.whenReady(consumer, take),
  };
  for await (const page of new FeedIterator(pages, signal)) {
    if (isStopped()) {
      return;
    }
    let index = 0;
    do {
      const events = takesBatches ? page : alone(page, index);
      let outcome: HandlerOutcome = HandlerOutcome.Handled;
      let errorType: string | undefined;
      let result: unknown;
      try {
        result = await call(events);
      } catch (error) {
        if (isStopped()) {
          return;
        }
        [outcome, errorType] = await classify(error, events[0], onError);
      }
      rejectGenerator(result);
      const failure = (queue as WorkerQueue).settle(feed.handle, outcome, errorType);
      if (failure !== null) {
        throw errorOf(failure);
      }
      // Other tasks run first, so that nothing delays an event that the library has delivered.
      if (feed.mustYield) {
        await feed.shareEventLoop();
      }
      if (isStopped()) {
        return;
      }
      index = checked((queue as WorkerQueue).nextInPage(feed.handle));
    } while (index !== 0);
  }
}

async function leave(feed: SubscriptionFeed<ConsumedEvent>): Promise<void> {
  const start = (tag: number): Started => (queue as WorkerQueue).leave(feed.handle, tag);
  try {
    await run(feed, start, () => undefined);
  } finally {
    feed.close();
  }
}

/** Adds the old types that the codec converts. Another object with `decode` has none. */
function filterOf(options: Options): NativeFilter {
  const filter = streamFilterOf(options);
  const codec = options.codec as { withOldTypes?(types: readonly string[]): string[] } | undefined;
  return { ...filter, types: codec?.withOldTypes?.(filter.types) ?? filter.types };
}

function pack(options: Options, takesBatches: boolean): PackedOptions {
  const given = Number(u64(options.batchSize ?? 0, 'batchSize'));
  if (given !== 0 && !takesBatches) {
    throw new InvalidArgumentError('batchSize requires consumeBatches');
  }
  const value = takesBatches ? given || DEFAULT_BATCH_SIZE : 0;
  // A copy would lose inherited options.
  const sized = Object.create(options, { batchSize: { value } }) as Options;
  return packWorker(sized, options.onRemoval !== undefined);
}

/** @internal */
export async function consume(
  caller: Caller,
  group: string,
  handler: unknown,
  options: Options,
  takesBatches: boolean,
): Promise<void> {
  checkKnown(options, 'options', NAMES);
  const handle = dispatcher(handler, options, takesBatches);
  const [name, filter] = [text(group, 'group'), filterOf(options)];
  const request = { allStreams: true, from: startPlaceOf(0), filter, name };
  const packed = pack(options, takesBatches);
  let feed: SubscriptionFeed<ConsumedEvent> | undefined;
  try {
    feed = await openFeed('open_reader', undefined, caller, request, options, packed);
    // A handler's errors are settled, so only a stop can leave an event unsettled. If the worker
    // has ended, the next call reports that.
    (queue as WorkerQueue).settle(feed.handle, HANDLER_STOPPED, undefined);
    await work(feed, handle, options, takesBatches);
  } catch (error) {
    if (!(error instanceof CancelledError && options.signal?.aborted === true)) {
      // The first error is the cause, so a failure to leave must not replace it.
      await Promise.allSettled(feed ? [leave(feed)] : []);
      throw error;
    }
  }
  if (feed !== undefined) {
    await leave(feed);
  }
}

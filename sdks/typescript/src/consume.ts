/** Runs a handler in a worker group. `@kimberlite/wasm` replaces this file. @internal */

import { parseRemovalNotice } from './generated-admin.js';
import { text, wrongType } from './arguments.js';
import type { Caller } from './caller.js';
import type { TypedConsumeOptions } from './consume-options.js';
import type { FollowedEvent } from './events.js';
import { errorOf } from './failures.js';
import { startPlaceOf, streamFilterOf } from './filters.js';
import { WORKER_OPTIONS, packWorker } from './generated-worker-options.js';
import { CancelledError, SystemEventType } from './generated.js';
import { FeedIterator } from './iterators.js';
import type { Failure, NativeQueue, Started, U64 } from './native.js';
import { checkKnown } from './options.js';
import { queue, run } from './queue.js';
import type { SubscriptionFeed } from './subscription-feed.js';
import { openFeed } from './subscriptions.js';

type Options = Partial<TypedConsumeOptions<unknown>>;
type Handle = (event: FollowedEvent) => unknown;

/** Only the native addon has these methods. */
interface WorkerQueue extends NativeQueue {
  settle(worker: U64, errorType: string | undefined): Failure | null;
  leave(worker: U64, tag: number): Started;
}

const NAMES = [
  ...(['prefix', 'dataClasses', 'types', 'subjects', 'signal', 'timeoutMs'] as const),
  ...(['codec', 'onRemoval', 'onError', 'onState'] as const),
  ...WORKER_OPTIONS,
] satisfies (keyof Options)[];

function dispatcher(handler: unknown, { codec, onRemoval, onError }: Options): Handle {
  for (const [name, value] of Object.entries({ handler, onRemoval, onError })) {
    if (typeof value !== 'function' && (value !== undefined || name === 'handler')) {
      throw wrongType(name, 'a function', value);
    }
  }
  if (codec !== undefined && typeof Reflect.get(Object(codec) as object, 'decode') !== 'function') {
    throw wrongType('codec', 'an EventCodec', codec);
  }
  const call = handler as (...values: unknown[]) => unknown;
  return (event) => {
    if (onRemoval !== undefined && event.type === SystemEventType.Removal) {
      return onRemoval(parseRemovalNotice(event.data.toString()));
    }
    if (codec === undefined) {
      return call(event);
    }
    const value = codec.decode(event);
    return value === undefined ? undefined : call(value, event);
  };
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

async function work(
  feed: SubscriptionFeed<FollowedEvent>,
  handle: Handle,
  { signal, onError }: Options,
): Promise<void> {
  const isStopped = (): boolean => signal?.aborted === true;
  for await (const event of new FeedIterator(feed, signal)) {
    if (isStopped()) {
      return;
    }
    let errorType: string | undefined;
    let result: unknown;
    try {
      result = await handle(event);
    } catch (error) {
      if (isStopped()) {
        return;
      }
      result = await onError?.(error, event);
      errorType = typeOf(error);
    }
    rejectGenerator(result);
    const failure = (queue as WorkerQueue).settle(feed.handle, errorType);
    if (failure !== null) {
      throw errorOf(failure);
    }
  }
}

async function leave(feed: SubscriptionFeed<FollowedEvent>): Promise<void> {
  const start = (tag: number): Started => (queue as WorkerQueue).leave(feed.handle, tag);
  try {
    await run(feed, start, () => undefined);
  } finally {
    feed.close();
  }
}

/** @internal */
export async function consume(
  caller: Caller,
  group: string,
  handler: unknown,
  options: Options,
): Promise<void> {
  checkKnown(options, 'options', NAMES);
  const handle = dispatcher(handler, options);
  const [name, filter] = [text(group, 'group'), streamFilterOf(options)];
  const request = { allStreams: true, from: startPlaceOf(0), filter, name };
  const packed = packWorker(options, options.onRemoval !== undefined);
  let feed: SubscriptionFeed<FollowedEvent> | undefined;
  try {
    feed = await openFeed('open_reader', undefined, caller, request, options, packed);
    await work(feed, handle, options);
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

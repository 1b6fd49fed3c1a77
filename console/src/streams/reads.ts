/** Reads a stream from its end, in bounded steps. */

import {
  type Client,
  type ReadOptions,
  type StateOptions,
  type StreamEvent,
  type StreamId,
  SystemEventType,
} from '@kimberlite/wasm';
import { PAGE_ROWS } from '../ui/table.js';

/** A condition on `_streams`, which lists a stream without a read grant with a head of zeros. */
export const IS_READABLE = 'head != zeroblob(32)';

export const NEWEST_FIRST = {
  backwards: true,
  skipExpired: true,
  maxEvents: PAGE_ROWS,
  maxBytes: 1 << 20,
} satisfies ReadOptions;

const UPDATE_INTERVAL_MS = 250;
/** Every restart is audited, so a busy stream is sampled less often. */
const RESTART_INTERVAL_MS = 1000;

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

const isNotice = ({ type }: StreamEvent): boolean => type === SystemEventType.Removal;
const isErased = ({ type }: StreamEvent): boolean => type === SystemEventType.Erased;

/** Reports the newest readable events after every change, until the signal cancels it. */
export async function tail(
  client: Client,
  stream: StreamId,
  options: StateOptions,
  report: (newestFirst: readonly StreamEvent[]) => void,
): Promise<never> {
  const { signal } = options;
  const show = (events: readonly StreamEvent[]): void =>
    report(events.filter((event) => !isErased(event)));
  for (;;) {
    const page = await client.readPage(stream, { ...NEWEST_FIRST, signal });
    let events = page.events;
    show(events);
    const fromOffset = page.streamEndOffset;
    // The subscription repeats the notices since its preceding event, so none is missed.
    const subscription = await client.subscribe(stream, {
      ...options,
      fromOffset,
      removalNotices: true,
    });
    try {
      // If the stream grows faster than anybody can read, skip to its end instead of lagging.
      for (let isCurrent = true; isCurrent;) {
        const batch = await subscription.nextEvents({ signal });
        if (batch.some(isNotice)) {
          const beforeOffset = subscription.place.offset;
          ({ events } = await client.readPage(stream, { ...NEWEST_FIRST, beforeOffset, signal }));
        } else {
          events = [...batch.slice(-PAGE_ROWS).reverse(), ...events].slice(0, PAGE_ROWS);
        }
        show(events);
        await pause(UPDATE_INTERVAL_MS);
        const { nextOffset } = await client.streamInfo(stream, { signal });
        isCurrent = nextOffset - subscription.place.offset <= PAGE_ROWS;
      }
    } finally {
      subscription.close();
    }
    await pause(RESTART_INTERVAL_MS);
  }
}

/** Converts events from and to CloudEvents 1.0 in JSON. */

import { addon } from './addon.js';
import { pack } from './append.js';
import { text, u64, wrongType } from './arguments.js';
import { AttributeDecoder } from './attributes.js';
import { TextEncoder } from './builtins.js';
import type { StreamEvent } from './events.js';
import { checked } from './failures.js';
import { partsOf } from './page.js';
import { isBytes } from './platform.js';
import type { Data, ParsedEvent } from './types.js';

const encoder = new TextEncoder();

/**
 * Parses one CloudEvent in JSON, or an array of them, into events for {@link Client.append}.
 *
 * `id` becomes `eventId`; `source`, `datacontenttype` and extensions become the members of
 * `metadata`. Throws {@link InvalidArgumentError}, which names the event and the member that is
 * wrong. `@kimberlite/wasm` needs its module for this: connect or `await loadModule()` first.
 */
export function fromCloudEvents(json: Data): ParsedEvent[] {
  if (typeof json !== 'string' && !isBytes(json)) {
    throw wrongType('json', 'JSON in a string or a Uint8Array', json);
  }
  const bytes = typeof json === 'string' ? encoder.encode(text(json, 'json')) : json;
  const page = checked(addon.fromCloudEvents(bytes));
  const { data, lengths, attributes } = partsOf(page);
  const decoder = attributes && new AttributeDecoder(attributes, lengths.length);
  let end = 0;
  return Array.from(lengths, (length, index): ParsedEvent => {
    end += length;
    const event: ParsedEvent = { data: data.subarray(end - length, end) };
    decoder?.addTo(event, index);
    return event;
  });
}

/**
 * Formats an event that was read as a CloudEvent, in one line of JSON.
 *
 * `source` is a URI such as `/clinic/visits`; it is used unless the event's metadata has a
 * `source`. An event without an `eventId` gets an `id` based on its offset and commit time. The
 * default `type` is `kimberlite.event`.
 */
export function toCloudEvent(event: StreamEvent, source: string): string {
  if (typeof event !== 'object' || (event as unknown) === null || isBytes(event)) {
    throw wrongType('event', 'an event that was read', event);
  }
  const [offset, from] = [u64(event.offset, 'event.offset'), text(source, 'source')];
  // An event that a program has constructed may have no commit time.
  const time = u64((event as Partial<StreamEvent>).timestampNs ?? 0, 'event.timestampNs');
  const { data, lengths, attributes } = pack([event]);
  return checked(addon.toCloudEvent(data, lengths, attributes, offset, time, from));
}

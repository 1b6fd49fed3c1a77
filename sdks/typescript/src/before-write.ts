/** Passes events to the application's hook, which every write calls before it packs them. */

import { wrongType } from './arguments.js';
import { Batch } from './batch.js';
import { InvalidArgumentError } from './generated.js';
import type { StreamId } from './ids.js';
import { isEventObject, isGiven } from './new-events.js';
import type { BeforeWrite, Data, NewEvent, PendingEvent } from './types.js';

/** A `number` holds any decimal of this many characters exactly. */
const EXACT_DIGITS = 15;

/** Keeps the numbers that parsing would round, so that a changed copy stores them again. */
function keepDigits(_key: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? '';
  const isRounded =
    typeof value === 'number' && source.length > EXACT_DIGITS && String(value) !== source;
  return isRounded ? (JSON as JSON & { rawJSON(text: string): object }).rawJSON(source) : value;
}

function parseMetadata(json: string, index: number): Record<string, unknown> {
  try {
    return JSON.parse(json, keepDigits) as Record<string, unknown>;
  } catch {
    // The parser's message would quote the metadata.
    throw new InvalidArgumentError(`events[${index}].metadataJson is not a JSON object`);
  }
}

/** Returns the result with the original text of its metadata, unless the hook has changed that. */
function withExactMetadata(result: NewEvent, json: string, index: number): NewEvent {
  const isUnchanged =
    !isGiven(result.metadataJson) &&
    JSON.stringify(result.metadata) === JSON.stringify(parseMetadata(json, index));
  return isUnchanged ? { ...result, metadata: undefined, metadataJson: json } : result;
}

/**
 * Returns the hook's result for each event. The hook gets copies with one property for each
 * attribute, so that a second form cannot keep a value that it removes.
 *
 * @internal
 */
export function hooked(
  beforeWrite: BeforeWrite,
  events: Iterable<Data | NewEvent> & object,
  stream: StreamId | string,
): NewEvent[] {
  return Array.from(new Batch(events), ({ metadataJson, ...given }, index) => {
    const event = metadataJson ? { ...given, metadata: parseMetadata(metadataJson, index) } : given;
    const result: unknown = beforeWrite(event as PendingEvent, stream);
    // If undefined meant "unchanged", a hook that lacks its return would store unmasked data.
    if (!isEventObject(result)) {
      throw wrongType('the result of beforeWrite', 'an event such as { data }', result);
    }
    return metadataJson ? withExactMetadata(result, metadataJson, index) : result;
  });
}

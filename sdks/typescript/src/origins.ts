/** Decodes where the events of a filter or a follower are, and who wrote them. @internal */

import type { StreamEvent } from './events.js';
import type { StreamId } from './ids.js';
import type { Buffer } from './platform.js';

type Writable = { -readonly [Name in keyof StreamEvent]: StreamEvent[Name] };

/** A stream's name, the principal, the person and the purpose. @internal */
export const SOURCE_TEXTS = 4;

/** The origins of a page, as `KmbOrigins` of the C ABI describes them. @internal */
export interface OriginColumns {
  readonly offsets: BigUint64Array;
  readonly positions: BigUint64Array;
  readonly streamIds: BigUint64Array;
  readonly sources: Uint32Array;
  readonly textEnds: Uint32Array;
  readonly text: Buffer;
}

/** Returns the texts of all sources; each is empty if it is not known. */
function textsOf({ textEnds, text }: OriginColumns): string[] {
  const texts: string[] = [];
  let start = 0;
  for (const end of textEnds) {
    texts.push(text.toString('utf8', start, end));
    start = end;
  }
  return texts;
}

/** Gives each of a page's events its offset, and what is known of its origin. @internal */
export function addOrigins(events: readonly Writable[], columns: OriginColumns): void {
  const { offsets, positions, streamIds, sources } = columns;
  const texts = textsOf(columns);
  events.forEach((event, index) => {
    const source = sources[index] ?? 0;
    const offset = Number(offsets[index]);
    const position = Number(positions[index]);
    const streamId = Number(streamIds[source]) as StreamId;
    const at = SOURCE_TEXTS * source;
    event.offset = offset;
    event.streamId = streamId;
    event.stream = texts[at];
    event.position = position;
    event.nextPlace = { position, streamId, offset: offset + 1 };
    if (texts[at + 1] !== '') {
      event.writtenBy = texts[at + 1];
    }
    if (texts[at + 2] !== '') {
      event.actingFor = texts[at + 2];
    }
    if (texts[at + 3] !== '') {
      event.purpose = texts[at + 3];
    }
  });
}

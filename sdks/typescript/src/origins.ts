/** Decodes where the events of a filter or a follower are, and who wrote them. @internal */

import type { StreamEvent } from './events.js';
import { halvesOf, numberAt } from './halves.js';
import type { StreamId } from './ids.js';
import type { Buffer } from './platform.js';
import { TextReader } from './texts.js';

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

/** Returns the texts of all sources; each is undefined if it is not known. */
function textsOf({ textEnds, text }: OriginColumns): (string | undefined)[] {
  const texts = new Array<string | undefined>(textEnds.length);
  for (let kind = 0; kind < SOURCE_TEXTS; kind += 1) {
    const reader = new TextReader(text, textEnds, 0);
    for (let at = kind; at < texts.length; at += SOURCE_TEXTS) {
      texts[at] = reader.at(at);
    }
  }
  return texts;
}

/** @internal */
export class OriginDecoder {
  readonly positions: Uint32Array;
  private readonly offsets: Uint32Array;
  private readonly streamIds: Uint32Array;
  private readonly sources: Uint32Array;
  private readonly texts: readonly (string | undefined)[];

  constructor(columns: OriginColumns) {
    this.positions = halvesOf(columns.positions);
    this.offsets = halvesOf(columns.offsets);
    this.streamIds = halvesOf(columns.streamIds);
    this.sources = columns.sources;
    this.texts = textsOf(columns);
  }

  /** Gives an event its offset, and what is known of its origin. */
  addTo(event: Writable, index: number): void {
    const { texts } = this;
    const source = this.sources[index] ?? 0;
    const offset = numberAt(this.offsets, index);
    const position = numberAt(this.positions, index);
    const streamId = numberAt(this.streamIds, source) as StreamId;
    const at = SOURCE_TEXTS * source;
    event.offset = offset;
    event.streamId = streamId;
    event.stream = texts[at] ?? '';
    event.position = position;
    event.nextPlace = { position, streamId, offset: offset + 1 };
    if (texts[at + 1] !== undefined) {
      event.writtenBy = texts[at + 1];
    }
    if (texts[at + 2] !== undefined) {
      event.actingFor = texts[at + 2];
    }
    if (texts[at + 3] !== undefined) {
      event.purpose = texts[at + 3];
    }
  }
}

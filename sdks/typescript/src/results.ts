/** Decodes the results of generated calls whose types are in types.ts. @internal */

import { NO_OFFSET } from './generated-abi.js';
import { placeOf } from './filters.js';
import type { DataClass } from './generated.js';
import type { StreamId } from './ids.js';
import { withJson } from './json.js';
import { type Buffer, room } from './platform.js';
import { counted } from './queue.js';
import type { RecordReader } from './records.js';
import type { ReaderInfo, StreamInfo, Verification } from './types.js';

/** Copies a hash, because a view would keep a whole list alive. */
function readHash(r: RecordReader): Buffer {
  const bytes = r.data();
  const hash = room(bytes.length);
  hash.set(bytes);
  return hash;
}

/** @internal */
export function readReaderInfo(r: RecordReader): ReaderInfo {
  const [name, principal, at] = [r.text(), r.text(), r.nested()];
  const place = placeOf({ position: at.exact(), streamId: at.exact(), offset: at.exact() });
  const isActive = r.number() === 1;
  return { name, principal, place, isActive, lagEvents: r.number(), lagMs: r.number() };
}

/** @internal */
export function readStreamInfo(r: RecordReader): StreamInfo {
  return withJson({
    streamId: r.number() as StreamId,
    name: r.text(),
    dataClass: r.number() as DataClass,
    nextOffset: r.number(),
    createdNs: r.big(),
    lastTimestampNs: r.big(),
    dataBytes: r.number(),
    head: readHash(r),
  });
}

/** @internal */
export function readVerification(r: RecordReader): Verification {
  const [valid, count, bad] = [r.number() === 1, r.number(), r.exact()];
  const firstBadOffset = bad === NO_OFFSET ? undefined : counted(bad);
  return { valid, count, firstBadOffset, head: readHash(r), position: r.number() };
}

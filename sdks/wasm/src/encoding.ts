/** Converts between the addon's values and the numbers and pieces of messages. @internal */

import { PARAM_NAME } from './generated-abi.js';
import { type SubscriptionState, ValueType } from './generated.js';
import type { Answer, Message } from './module.js';
import type {
  Delivery,
  Failure,
  NativeFilter,
  NativeParam,
  NativePlace,
  NativeRead,
  NativeWrite,
  PackedPage,
  StreamRecord,
  U64,
} from './native.js';

/** @internal */
export function pageOf({ payload }: Answer): unknown {
  return payload.exists ? payload.whole() : undefined;
}

/** @internal */
export function streamOf({ payload, more }: Answer): StreamRecord {
  const [streamId = 0, kind, nextOffset = 0, createdNs = 0, lastTimestampNs = 0, dataBytes = 0] =
    payload.numbers();
  const [name = ''] = payload.texts();
  const [dataClass, head] = [Number(kind), more.whole()];
  return { streamId, name, dataClass, nextOffset, createdNs, lastTimestampNs, dataBytes, head };
}

/** @internal */
export function failureOf(message: Message): Failure {
  const [
    number,
    retryable,
    retryAfterMs,
    value = 0,
    hasKey,
    producerId = 0,
    sequence = 0,
    streamId,
    reason,
  ] = message.numbers();
  const [detail = ''] = message.texts();
  return {
    number: Number(number),
    detail,
    retryable: retryable === 1,
    retryAfterMs: Number(retryAfterMs),
    value,
    streamId,
    reason: reason as Failure['reason'],
    ...(hasKey === 1 ? { producerId, sequence } : {}),
  };
}

const bits = new DataView(new ArrayBuffer(8));

/** Returns a parameter's type and number; text, bytes and names follow as a piece. @internal */
export function parameter(value: NativeParam): [type: number, number: U64] {
  if (Array.isArray(value)) {
    return [PARAM_NAME, 0];
  }
  switch (typeof value) {
    case 'boolean':
      return [ValueType.Bool, value ? 1 : 0];
    case 'bigint':
      return [ValueType.Int64, value];
    case 'string':
      return [ValueType.String, 0];
    case 'number':
      // JavaScript does not distinguish 1 from 1.0; -0 only exists as a floating-point number.
      if (Number.isSafeInteger(value) && !Object.is(value, -0)) {
        return [ValueType.Int64, value];
      }
      bits.setFloat64(0, value);
      return [ValueType.Float64, bits.getBigUint64(0)];
    default:
      return [value === null ? ValueType.Null : ValueType.Bytes, 0];
  }
}

/** @internal */
export function bytesOf(lengths: Uint32Array): Uint8Array {
  return new Uint8Array(lengths.buffer, lengths.byteOffset, lengths.byteLength);
}

/** @internal */
export function packedPageOf({ record, payload }: Answer): PackedPage {
  const [, , count = 0, , , , attributes = 0, dataBytes = 0] = Array.from(record, Number);
  return { count, attributes, dataBytes, bytes: payload.whole() };
}

/** @internal */
export function placeNumbers({ position, streamId, offset }: NativePlace): U64[] {
  return [position, streamId, offset];
}

/** Returns whether there is a filter, its classes, and how many values it has. @internal */
export function filterNumbers(filter: NativeFilter | undefined): U64[] {
  return filter ? [1, filter.dataClasses, filter.types.length, filter.subjects.length] : [0];
}

/** @internal */
export function filterPieces(filter: NativeFilter | undefined): string[] {
  return filter ? [filter.prefix, ...filter.types, ...filter.subjects] : [];
}

type Encoded = [numbers: U64[], pieces: string[]];

/** Encodes the start of an append or transaction, up to its options. @internal */
export function writeMessage(client: U64, timeoutMs: U64, options?: NativeWrite): Encoded {
  if (options === undefined) {
    return [[client, timeoutMs, 0, 0, 0], []];
  }
  const { key, conditions, flags, numbers, strings } = options;
  const checks = [...(key ? [1, ...key] : [0]), conditions.length];
  const offsets = conditions.flatMap(([stream, since]) => [stream, since]);
  const subjects = conditions.map(([, , subject]) => subject);
  return [
    [client, timeoutMs, 0, 0, 1, ...checks, ...offsets, flags, ...numbers],
    [...subjects, ...strings],
  ];
}

/** Encodes a read or a reader. @internal */
export function readMessage(
  client: U64,
  stream: string | U64,
  timeoutMs: U64,
  read: NativeRead,
): Encoded {
  const [from, maxEvents, maxBytes, filter, minPosition, stale, flags, numbers = []] = read;
  const call = [client, timeoutMs, minPosition, Number(stale)];
  const [id, name] = streamMessage(stream);
  return [
    [...call, ...id, from, maxEvents, maxBytes, ...filterNumbers(filter), flags, ...numbers],
    [...name, ...filterPieces(filter)],
  ];
}

/** @internal */
export const streamMessage = (stream: string | U64): Encoded =>
  typeof stream === 'string' ? [[1], [stream]] : [[0, stream], []];

/** @internal */
export function deliveryOf(answer: Answer): Delivery {
  const [action, state, ticket = 0, validMs = 0, position = 0, streamId = 0, offset = 0] =
    answer.more.numbers();
  return {
    action: Number(action),
    state: state as SubscriptionState,
    ticket,
    validMs,
    place: { position, streamId, offset },
    numbers: [...answer.record.subarray(2)],
    bytes: pageOf(answer),
  };
}

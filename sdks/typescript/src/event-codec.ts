/** Converts between events and the members of a discriminated union. */

import { TextDecoder } from './builtins.js';
import { shareClass } from './copies.js';
import { type FieldDeclaration, shapeOf } from './event-fields.js';
import { isPlain, stringify } from './event-json.js';
import { EventType, parse } from './event-type.js';
import { Attribute } from './generated-abi.js';
import {
  ErrorReason,
  InvalidArgumentError,
  type NewEvent,
  type Offset,
  type Page,
  type StreamEvent,
  type StreamId,
  SystemEventType,
} from './index.js';

/** A member of a program's union of events. */
export interface TypedEvent {
  /** The event type, which discriminates the union. */
  readonly type: string;
  /** The fields, which are stored as a JSON object. */
  readonly data: object;
}

/**
 * For each type, a synchronous function that converts parsed JSON to the event's data or throws,
 * such as a Zod schema's `parse`. `null` accepts any JSON object without checking its fields.
 *
 * A validator may be called several times for one event, so it must have no side effects. It gets
 * each field in the spelling that it reads, such as `roomNumber` for a stored `room_number`. Its
 * result is what `encode` stores, including defaults and without the fields that it removed.
 */
export type Validators<E extends TypedEvent> = {
  readonly [Member in E as Member['type']]:
    ((json: Record<string, unknown>) => Member['data']) | null;
};

/** A newer type, and a function that converts an old event's JSON to it. */
export type Upcaster = readonly [type: string, convert: (json: Record<string, unknown>) => object];

/** The options of an {@link EventCodec} that describe fields. */
export interface FieldOptions<E extends TypedEvent> {
  /**
   * For each type, the fields to restore before its validator runs, such as
   * `{ measured: { id: 'bigint', at: 'date' } }`. They are also found under other spellings.
   */
  fields?:
    { readonly [Member in E as Member['type']]?: FieldDeclaration<Member['data']> } | undefined;
  /**
   * States that the types without a validator have their fields in camelCase. A stored key such as
   * `room_number` is then renamed, so that a copy such as `{ ...data }` has `roomNumber` too. An
   * inner object with such keys must be declared: as `{}`, or as `'json'` if it is a map.
   */
  camelCase?: boolean | undefined;
}

/** How an {@link EventCodec} treats types other than the current ones. */
export interface EventCodecOptions {
  /** The upcaster of each old type. */
  upcasters?: Readonly<Record<string, Upcaster>> | undefined;
  /** Types that decode to `undefined`. */
  ignore?: readonly string[] | undefined;
  /** Whether all unknown types decode to `undefined`. */
  ignoreUnknown?: boolean | undefined;
}

/** An event that cannot be decoded. It has no `cause`, because that could contain event data. */
export class EventDecodeError extends InvalidArgumentError {
  /** Created by the library, and by tests. */
  constructor(
    reason: ErrorReason,
    /** The id or name of the event's stream, if it is known. */
    readonly stream: StreamId | string | undefined,
    /** The event's offset. */
    readonly offset: Offset,
    /** The event's stored type. */
    readonly eventType: string | undefined,
    /** What is wrong with the data. */
    detail = 'its data does not match the type',
  ) {
    const where = stream === undefined ? '' : ` of stream ${stream}`;
    const problem =
      reason === ErrorReason.UnknownType
        ? 'the type is unknown. Register or ignore it.'
        : `${detail}.`;
    super(
      `cannot decode the event of type "${eventType ?? ''}" at offset ${offset}${where}: ${problem}`,
      { reason },
    );
    this.name = 'EventDecodeError';
  }
}

shareClass(EventDecodeError, 'EventDecodeError');

const RESTORE_HINT =
  ' Declare a bigint, Date or Uint8Array in the option "fields". Any other class needs a ' +
  'validator that restores it.';

const strictUtf8 = new TextDecoder('utf-8', { fatal: true });

const isErased = (type: string | undefined): boolean =>
  type === SystemEventType.Erased || type === SystemEventType.Placeholder;

/** Rejects what remains of an options object after destructuring. @internal */
export function rejectOptions(rest: object): void {
  for (const name in rest) {
    throw new TypeError(`${name} is not an option of this call`);
  }
}

function textOf(data: StreamEvent['data'], start: number, end: number): string {
  // toString is faster than the decoder, but replaces invalid UTF-8.
  const text = data.toString('utf8', start, end);
  return text.includes('\uFFFD') ? strictUtf8.decode(data.subarray(start, end)) : text;
}

interface Decoder<E> {
  /** The current type, to which any upcasters lead. */
  readonly target: EventType;
  readonly decode: (text: string) => E;
}

/** Maps event types to the members of the union `E`. */
export class EventCodec<E extends TypedEvent> {
  readonly #types = new Map<string, EventType>();
  /** An ignored type has `null`. */
  readonly #decoders = new Map<string | undefined, Decoder<E> | null>();
  /** The type that each upcaster converts to. */
  readonly #newerTypes = new Map<string, string>();
  readonly #ignoreUnknown: boolean;

  /** Registers every member of the union. */
  constructor(types: Validators<E>, options: EventCodecOptions & FieldOptions<E> = {}) {
    const {
      fields = {},
      camelCase = false,
      upcasters = {},
      ignore = [],
      ignoreUnknown = false,
      ...rest
    } = options;
    rejectOptions(rest);
    this.#ignoreUnknown = ignoreUnknown;
    const declared = new Map<string, unknown>(Object.entries(fields));
    for (const [type, validate] of Object.entries(types as Record<string, Upcaster[1] | null>)) {
      if (validate !== null && typeof validate !== 'function') {
        throw new TypeError(`the validator of "${type}" must be a function or null`);
      }
      const shape = declared.has(type) ? shapeOf(declared.get(type), `fields.${type}`) : undefined;
      const target = new EventType(validate, shape, camelCase);
      this.#types.set(type, target);
      const decode = (text: string) => ({ type, data: target.read(text) }) as TypedEvent as E;
      this.#register(type, { target, decode });
    }
    for (const type of declared.keys()) {
      if (!this.#types.has(type)) {
        throw new InvalidArgumentError(`fields names the type "${type}", which is not registered`);
      }
    }
    // The loop also visits the decoders that it adds, which resolves chains.
    for (const [type, next] of this.#decoders) {
      for (const [old, [newer, convert]] of Object.entries(upcasters)) {
        if (newer === type && next) {
          const decode = (text: string) => next.decode(stringify(convert(parse(text)), 'toJSON'));
          this.#register(old, { target: next.target, decode });
        }
      }
    }
    for (const [old, [newer]] of Object.entries(upcasters)) {
      if (!this.#decoders.has(newer)) {
        throw new InvalidArgumentError(`the upcaster of "${old}" reaches no registered type`);
      }
      this.#newerTypes.set(old, newer);
    }
    for (const type of ignore) {
      this.#register(type, null);
    }
  }

  #register(type: string, decoder: Decoder<E> | null): void {
    if (type === '' || this.#decoders.has(type)) {
      throw new InvalidArgumentError(`the type "${type}" is empty or registered twice`);
    }
    this.#decoders.set(type, decoder);
  }

  /**
   * Returns the event to append. A field that would not be read back is an `InvalidArgumentError`,
   * which names it.
   */
  encode(value: E, attributes: Omit<NewEvent, 'type' | 'data'> = {}): NewEvent {
    return { ...attributes, type: value.type, data: this.roundTrip(value).data };
  }

  /** Whether a type is a member of the union. @internal */
  isRegistered(type: string): boolean {
    return this.#types.has(type);
  }

  /** Adds the types that upcasters convert to these, directly or in several steps. @internal */
  withOldTypes(types: readonly string[]): string[] {
    const all = new Set(types);
    // The loop also visits the types that it adds.
    for (const type of all) {
      for (const [old, newer] of this.#newerTypes) {
        if (newer === type) {
          all.add(old);
        }
      }
    }
    return [...all];
  }

  /** Returns the data, and the value that readers will get. @internal */
  roundTrip(value: E): { data: string; decoded: E } {
    const { type } = value;
    const target = this.#types.get(type);
    if (!target) {
      throw new InvalidArgumentError(`the type "${type}" is not registered`);
    }
    if (Object.keys(value).length !== 2) {
      throw new InvalidArgumentError('a typed event must have exactly a type and data');
    }
    try {
      const { text, decoded } = target.write(value.data);
      return { data: text, decoded: { type, data: decoded } as TypedEvent as E };
    } catch (error) {
      const problem = target.explain(error) ?? 'JSON cannot represent its data';
      const hint = isPlain(value.data) ? '' : RESTORE_HINT;
      throw new InvalidArgumentError(
        `cannot encode an event of type "${type}": ${problem}.${hint}`,
      );
    }
  }

  /** Returns the value that readers will get for an event from `beforeWrite`. @internal */
  readBack({ type, data }: NewEvent): E | undefined {
    const decoder = this.#decoders.get(type);
    if (decoder === null || (decoder === undefined && this.#ignoreUnknown)) {
      return undefined;
    }
    let problem = 'the type is unknown';
    try {
      if (decoder) {
        return decoder.decode(typeof data === 'string' ? data : strictUtf8.decode(data));
      }
    } catch (error) {
      problem = decoder?.target.explain(error) ?? 'its data does not match the type';
    }
    throw new InvalidArgumentError(
      `beforeWrite returned an event of type "${type ?? ''}" that no load could decode: ${problem}`,
    );
  }

  /**
   * Returns a function that decodes the events of a page from `first` before `limit`, in order. It
   * creates no event objects unless it needs {@link decode} for an event without a value.
   *
   * @internal
   */
  pageDecoder(
    page: Page,
    stream: StreamId | string,
    first: number,
    limit: number,
  ): (index: number) => E | undefined {
    const { lengths } = page;
    const bytesBefore = (index: number): number =>
      lengths.subarray(0, index).reduce((sum, length) => sum + length, 0);
    const isAll = first === 0 && limit === page.length;
    const data = isAll ? page.data : page.data.subarray(bytesBefore(first), bytesBefore(limit));
    const types = page.texts(Attribute.Type);
    const all = data.toString();
    const isAscii = all.length === data.length && !all.includes('\uFFFD');
    let end = 0;
    return (index) => {
      const start = end;
      end += lengths[index] ?? 0;
      const decode = this.#decoders.get(types?.at(index))?.decode;
      if (decode) {
        try {
          return decode(isAscii ? all.slice(start, end) : textOf(data, start, end));
        } catch {
          // Decoding the event object reports the error.
        }
      }
      const event = page.events[index];
      return event && this.decode(event, stream);
    };
  }

  /**
   * Returns an event's value, or `undefined` if it is erased or ignored. Throws an
   * {@link EventDecodeError}, which names `stream` or else the event's own stream.
   */
  decode(event: StreamEvent, stream?: StreamId | string): E | undefined {
    const decoder = this.#decoders.get(event.type);
    if (!decoder) {
      if (decoder === null || this.#ignoreUnknown || isErased(event.type)) {
        return undefined;
      }
      throw new EventDecodeError(
        ErrorReason.UnknownType,
        stream ?? event.stream,
        event.offset,
        event.type,
      );
    }
    try {
      return decoder.decode(textOf(event.data, 0, event.data.length));
    } catch (error) {
      throw new EventDecodeError(
        ErrorReason.InvalidData,
        stream ?? event.stream,
        event.offset,
        event.type,
        decoder.target.explain(error),
      );
    }
  }
}

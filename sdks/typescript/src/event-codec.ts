/** Converts between events and the members of a discriminated union. */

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
 */
export type Validators<E extends TypedEvent> = {
  readonly [Member in E as Member['type']]:
    ((json: Record<string, unknown>) => Member['data']) | null;
};

/** A newer type, and a function that converts an old event's JSON to it. */
export type Upcaster = readonly [type: string, convert: (json: Record<string, unknown>) => object];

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
  ) {
    const where = stream === undefined ? '' : ` of stream ${stream}`;
    const problem =
      reason === ErrorReason.UnknownType
        ? 'the type is unknown. Register or ignore it.'
        : 'its data does not match the type.';
    super(
      `cannot decode the event of type "${eventType ?? ''}" at offset ${offset}${where}: ${problem}`,
      { reason },
    );
    this.name = 'EventDecodeError';
  }
}

type Json = Record<string, unknown>;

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

function objectOf(value: unknown): Json {
  if (Object.prototype.toString.call(value) !== '[object Object]') {
    throw new TypeError('not an object');
  }
  return value as Json;
}

/** Rejects values that JSON would change. Only a validator can restore those with `toJSON`. */
function checkJson(value: unknown, allowsToJson: boolean): void {
  if (typeof value === 'number' && !Number.isFinite(value)) {
    throw new TypeError('not finite');
  }
  if (typeof value !== 'object' || value === null) {
    return;
  }
  if (!('toJSON' in value)) {
    for (const item of Array.isArray(value) ? value : Object.values(objectOf(value))) {
      checkJson(item, allowsToJson);
    }
  } else if (!allowsToJson) {
    throw new TypeError('needs a validator');
  }
}

/** Maps event types to the members of the union `E`. */
export class EventCodec<E extends TypedEvent> {
  readonly #validators: ReadonlyMap<string, Upcaster[1] | null>;
  /** An ignored type has `null`. */
  readonly #decoders = new Map<string | undefined, ((text: string) => E) | null>();
  readonly #ignoreUnknown: boolean;

  /** Registers every member of the union. */
  constructor(types: Validators<E>, options: EventCodecOptions = {}) {
    const { upcasters = {}, ignore = [], ignoreUnknown = false, ...rest } = options;
    rejectOptions(rest);
    this.#ignoreUnknown = ignoreUnknown;
    this.#validators = new Map(Object.entries(types as Record<string, Upcaster[1] | null>));
    for (const [type, validate] of this.#validators) {
      if (validate !== null && typeof validate !== 'function') {
        throw new TypeError(`the validator of "${type}" must be a function or null`);
      }
      this.#register(type, (text) => {
        const json = objectOf(JSON.parse(text));
        return { type, data: validate ? objectOf(validate(json)) : json } as TypedEvent as E;
      });
    }
    // The loop also visits the decoders that it adds, which resolves chains.
    for (const [type, decode] of this.#decoders) {
      for (const [old, [newer, convert]] of Object.entries(upcasters)) {
        if (newer === type && decode) {
          this.#register(old, (text) => {
            const json = convert(objectOf(JSON.parse(text)));
            checkJson(json, true);
            return decode(JSON.stringify(json));
          });
        }
      }
    }
    for (const [old, [newer]] of Object.entries(upcasters)) {
      if (!this.#decoders.has(newer)) {
        throw new InvalidArgumentError(`the upcaster of "${old}" reaches no registered type`);
      }
    }
    for (const type of ignore) {
      this.#register(type, null);
    }
  }

  #register(type: string, decode: ((text: string) => E) | null): void {
    if (type === '' || this.#decoders.has(type)) {
      throw new InvalidArgumentError(`the type "${type}" is empty or registered twice`);
    }
    this.#decoders.set(type, decode);
  }

  /** Returns the event to append. A value that would not decode is an `InvalidArgumentError`. */
  encode(value: E, attributes: Omit<NewEvent, 'type' | 'data'> = {}): NewEvent {
    return { ...attributes, type: value.type, data: this.roundTrip(value).data };
  }

  /** Returns the data, and the value that readers will get. @internal */
  roundTrip(value: E): { data: string; decoded: E } {
    const validate = this.#validators.get(value.type);
    const decode = this.#decoders.get(value.type);
    if (validate === undefined || !decode) {
      throw new InvalidArgumentError(`the type "${value.type}" is not registered`);
    }
    if (Object.keys(value).length !== 2) {
      throw new InvalidArgumentError('a typed event must have exactly a type and data');
    }
    try {
      const data = JSON.stringify(value.data);
      checkJson(value.data, validate !== null);
      return { data, decoded: decode(data) };
    } catch {
      throw new InvalidArgumentError(
        `cannot encode an event of type "${value.type}": its data fails validation, or JSON ` +
          'cannot represent it. A Date needs a validator that restores it.',
      );
    }
  }

  /**
   * Returns a function that decodes each event of a page, in order. It creates no event objects
   * unless it needs {@link decode} for an event without a value.
   *
   * @internal
   */
  pageDecoder(page: Page, stream: StreamId | string): (index: number) => E | undefined {
    const { data, lengths } = page;
    const types = page.texts(Attribute.Type);
    const all = data.toString();
    const isAscii = all.length === data.length && !all.includes('\uFFFD');
    let end = 0;
    return (index) => {
      const start = end;
      end += lengths[index] ?? 0;
      const decode = this.#decoders.get(types?.at(index));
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
    const decode = this.#decoders.get(event.type);
    if (!decode) {
      if (decode === null || this.#ignoreUnknown || isErased(event.type)) {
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
      return decode(textOf(event.data, 0, event.data.length));
    } catch {
      throw new EventDecodeError(
        ErrorReason.InvalidData,
        stream ?? event.stream,
        event.offset,
        event.type,
      );
    }
  }
}

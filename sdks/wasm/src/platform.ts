/**
 * Functions that depend on the runtime, for browsers and others. It replaces the file with which
 * `@kimberlite/client` uses Node.
 */

import { TextDecoder, TextEncoder } from './builtins.js';

const encoder = new TextEncoder();
// Like Node, this keeps a byte order mark at the beginning of a text.
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));

/** The number of bytes that can safely be passed as arguments to a function. */
const ARGUMENTS = 8192;

/** Bytes with the most important methods of Node's Buffer. */
export class Bytes extends Uint8Array<ArrayBuffer> {
  /** Returns the bytes from `start` to `end` as text: decoded as UTF-8, or as digits. */
  override toString(
    encoding: 'utf8' | 'utf-8' | 'hex' | 'base64' = 'utf8',
    start = 0,
    end = this.length,
  ): string {
    const part = this.subarray(start, end);
    switch (encoding) {
      case 'utf8':
      case 'utf-8':
        return decoder.decode(part);
      case 'hex':
        return part.reduce((text, byte) => text + (HEX[byte] ?? ''), '');
      case 'base64': {
        let text = '';
        for (let at = 0; at < part.length; at += ARGUMENTS) {
          text += String.fromCharCode(...part.subarray(at, at + ARGUMENTS));
        }
        return btoa(text);
      }
      default:
        throw new TypeError(`the encoding is ${String(encoding)}; use utf8, hex or base64`);
    }
  }

  /** Returns a part of the bytes, in the same memory. */
  override subarray(start?: number, end?: number): Bytes {
    // eslint-disable-next-line @typescript-eslint/no-unsafe-class-instance-assignment -- JavaScript makes one.
    return super.subarray(start, end) as Bytes;
  }

  /** Returns what `JSON.stringify` writes, the same as for Node's Buffer. */
  toJSON(): {
    /** The type name of Node's Buffer. */
    type: 'Buffer';
    /** Each byte as a number. */
    data: number[];
  } {
    return { type: 'Buffer', data: Array.from(this) };
  }

  /** Whether other bytes are equal. */
  equals(other: Uint8Array): boolean {
    return this.length === other.length && this.every((byte, index) => byte === other[index]);
  }

  /** Writes a text as UTF-8, at an offset; returns the number of bytes written. */
  write(text: string, offset = 0): number {
    return encoder.encodeInto(text, this.subarray(offset)).written;
  }
}

export { Bytes as Buffer };

/** Allocates memory. @internal */
export const room = (bytes: number): Bytes => new Bytes(new ArrayBuffer(bytes));

/** Returns a view of a part of an ArrayBuffer. @internal */
export function view(memory: ArrayBuffer, start: number, bytes: number): Bytes {
  return new Bytes(memory, start, bytes);
}

/** Returns the length of a text in UTF-8. @internal */
export function utf8Length(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    if (unit >= 0x80) {
      // A surrogate pair takes four bytes, so each half counts as two.
      bytes += unit < 0x800 || (unit >= 0xd800 && unit < 0xe000) ? 1 : 2;
    }
  }
  return bytes;
}

/** Whether a value is a Uint8Array, from any realm. @internal */
export function isBytes(value: unknown): value is Uint8Array {
  return (
    ArrayBuffer.isView(value) &&
    (value as Uint8Array | DataView)[Symbol.toStringTag] === 'Uint8Array'
  );
}

/** Runs a function later. @internal */
export type Defer = (work: () => void) => unknown;

/** In browsers, a timer with a delay of 0 takes 4 ms, but a message to oneself does not. */
function byMessages(): Defer {
  const waiting: (() => void)[] = [];
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    waiting.shift()?.();
  };
  return (work) => {
    waiting.push(work);
    port2.postMessage(undefined);
  };
}

/**
 * When a request ends, Cloudflare's workers drop its pending callbacks, although others may need
 * them; microtasks still run. Some edge runtimes have no navigator.
 */
const isWorker = typeof navigator === 'object' && navigator.userAgent === 'Cloudflare-Workers';

/** Chooses how to yield to an event loop other than Node's. @internal */
export const soonWith = (immediate: Defer | undefined): Defer =>
  isWorker ? queueMicrotask : (immediate ?? byMessages());

const { versions = {} } = Object(Reflect.get(globalThis, 'process')) as { versions?: object };

/** Other runtimes only imitate or embed Node's event loop. @internal */
export const isNode =
  !isWorker &&
  'node' in versions &&
  !['bun', 'deno', 'electron', 'nw'].some((name) => name in versions);

/** Reports a likely mistake in the program. @internal */
export function warn(message: string): void {
  console.warn(message);
}

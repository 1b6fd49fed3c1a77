/** Functions that depend on the runtime: `@kimberlite/wasm` replaces this file with its own. */

// From version 6 on, TypeScript loads only the types that something names.
/// <reference types="node" preserve="true" />

// Only as a type: a bundle in the format of ES modules cannot `require` a module of Node.
export type { Buffer } from 'node:buffer';

/** Allocates uninitialised memory. @internal */
export const room = (bytes: number): Buffer => Buffer.allocUnsafeSlow(bytes);

type ViewConstructor = new (memory: ArrayBuffer, start: number, bytes: number) => Buffer;

/** Node's species of Buffer is twice as fast as `Buffer.from`. `new Buffer` itself is deprecated. */
const species: unknown = Reflect.get(Buffer, Symbol.species);
const BufferView = species === Buffer ? undefined : (species as ViewConstructor | undefined);

/** Returns a view of a part of an ArrayBuffer. @internal */
export const view: (memory: ArrayBuffer, start: number, bytes: number) => Buffer =
  BufferView?.prototype === Buffer.prototype && BufferView !== undefined
    ? (memory, start, bytes) => new BufferView(memory, start, bytes)
    : (memory, start, bytes) => Buffer.from(memory, start, bytes);

/** Returns the length of a text in UTF-8. @internal */
export const utf8Length = (text: string): number => Buffer.byteLength(text);

/** Whether a value is a Uint8Array, from any realm. @internal */
export const isBytes = (value: unknown): value is Uint8Array =>
  ArrayBuffer.isView(value) &&
  (value as Uint8Array | DataView)[Symbol.toStringTag] === 'Uint8Array';

/** Runs a function later. @internal */
export type Defer = (work: () => void) => unknown;

/** Chooses how to yield to an event loop other than Node's. @internal */
export const soonWith = (immediate: Defer | undefined): Defer => immediate ?? setTimeout;

/**
 * Other runtimes only imitate or embed Node's event loop, and Bun aborts in libuv's functions.
 *
 * @internal
 */
export const isNode = !['bun', 'deno', 'electron', 'nw'].some((name) => name in process.versions);

/** Reports a likely mistake in the program. @internal */
export function warn(message: string): void {
  process.emitWarning(message, 'KimberliteWarning');
}

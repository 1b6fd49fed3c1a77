/**
 * Kimberlite for browsers and every other runtime with WebAssembly and WebSockets: append events to
 * immutable streams, follow them live, query them in SQL, and prove that nothing was altered. Start
 * with {@link Client.connect}.
 *
 * @module
 */

// The classes need the symbol when they are defined.
import './dispose.js';

export { loadModule } from './addon.js';
export type { ModuleSource } from './module.js';
export { Bytes } from './platform.js';
export * from './exports.js';

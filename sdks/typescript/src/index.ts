/**
 * Kimberlite for JavaScript and TypeScript: append events to immutable streams, follow them live,
 * query them in SQL, and prove that nothing was altered. Start with {@link Client.connect}.
 *
 * @module
 */

import './runtime.js';

export * from './exports.js';
export { ParkEvent, RetryLater } from './handler-signals.js';

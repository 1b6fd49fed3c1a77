/**
 * The runtime's own functions, which a test environment may hide. `@kimberlite/wasm` replaces this
 * file.
 *
 * @internal
 */

import type * as util from 'node:util';

/** Returns a module of Node, which a bundle of ES modules cannot `require`. @internal */
export const builtin = (name: string): unknown => process.getBuiltinModule(name);

/** Jest's jsdom environment has no such globals. @internal */
export const { TextDecoder, TextEncoder } = builtin('node:util') as typeof util;

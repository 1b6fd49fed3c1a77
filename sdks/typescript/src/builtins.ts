/**
 * The runtime's own functions, which a test environment may hide. `@kimberlite/wasm` replaces this
 * file.
 *
 * @internal
 */

import type * as util from 'node:util';

type Load = (name: string) => unknown;

/** Returns a module of Node, which a bundle of ES modules cannot `require`. @internal */
export function builtin(name: string): unknown {
  // Node has the first since 20.16. Bundlers would try to resolve a plain call of the second.
  const load = (Reflect.get(process, 'getBuiltinModule') ?? Reflect.get(module, 'require')) as
    Load | undefined;
  return load?.call(module, name);
}

/** Jest's jsdom environment has no such globals. @internal */
export const { TextDecoder, TextEncoder } = (builtin('node:util') ?? globalThis) as typeof util;

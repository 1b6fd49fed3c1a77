/** The runtime's own functions, which a test environment may hide. @internal */

const { process } = globalThis as { process?: { getBuiltinModule?: (name: string) => unknown } };

/** Returns a module of Node, or undefined in a browser. @internal */
export const builtin = (name: string): unknown => process?.getBuiltinModule?.(name);

/** Jest's jsdom environment has no such globals. @internal */
export const { TextDecoder, TextEncoder } = (
  'TextEncoder' in globalThis ? globalThis : builtin('node:util')
) as typeof globalThis;

/**
 * `await using` needs `Symbol.asyncDispose`, which not every browser has. If it is missing, this
 * defines it, as TypeScript's documentation recommends, for code that was compiled from
 * `await using`.
 */
const symbols = Symbol as { asyncDispose?: symbol };

if (symbols.asyncDispose === undefined) {
  Object.defineProperty(symbols, 'asyncDispose', { value: Symbol('Symbol.asyncDispose') });
}

export {};

/** Lets the copies of a package in one program recognize each other's objects. @internal */

const isInstance = Function.prototype[Symbol.hasInstance];

/**
 * Makes `instanceof` accept the instances of the same class from another copy, such as another
 * bundle of a Next.js server or `@kimberlite/wasm`. `key` must never change, and cannot come from
 * the class's name, which minifiers replace. A program's subclass keeps the usual test.
 *
 * @internal
 */
export function shareClass(type: { readonly prototype: object }, key: string): void {
  const brand = Symbol.for(`kimberlite.class.${key}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    configurable: true,
    value(this: object, value: unknown): boolean {
      return this === type
        ? typeof value === 'object' &&
            value !== null &&
            brand in (Object.getPrototypeOf(value) ?? {})
        : isInstance.call(this, value);
    },
  });
}

/** Like `instanceof`, but rejects the instances of other copies. @internal */
export const isOwn = <T extends object>(
  type: { readonly prototype: T },
  value: unknown,
): value is T => isInstance.call(type, value);

/**
 * Detects the overrides and patches of a client that an aggregate or an acting client would skip.
 * Such code may mask or reject data, so skipping it silently would be a disclosure.
 *
 * @internal
 */

/** The methods whose work a load does without calling them. @internal */
export const LOAD_METHODS = ['read', 'readPage'] as const;

/** The methods whose work a command does without calling them. @internal */
export const COMMAND_METHODS = ['append', 'appendResult', 'transact', ...LOAD_METHODS] as const;

/** Returns the error for a change of a client that a call cannot honor. @internal */
export function bypassError(problem: string): TypeError {
  return new TypeError(
    `${problem}. To inspect, change or reject events, pass beforeWrite to connect. ` +
      'Otherwise, use a client without this change.',
  );
}

/**
 * Returns a test for a method itself and for its bound copies, which a forwarding proxy returns. A
 * bound function reveals its target only by passing `instanceof` on to it.
 *
 * @internal
 */
export function recognizerOf(method: object): (candidate: unknown) => boolean {
  Object.defineProperty(method, Symbol.hasInstance, {
    value(this: unknown): boolean {
      return this === method;
    },
  });
  return (candidate) => {
    try {
      return (
        candidate === method ||
        Function.prototype[Symbol.hasInstance].call(candidate, Object.create(null))
      );
    } catch {
      // The candidate is another function, and has no prototype.
      return false;
    }
  };
}

/** Whether two properties are the same function, or two instances' copies of one class field. */
const isSameCode = (one: unknown, other: unknown, isField: boolean): boolean =>
  one === other || (isField && String(one) === String(other));

/** Throws if a client has a method that its acting client would not have. @internal */
export function checkActing(client: object, acting: object, prototype: object): void {
  let layer = client;
  while (!Object.prototype.isPrototypeOf.call(layer, acting)) {
    for (const name of Object.getOwnPropertyNames(layer)) {
      // These do not belong to the person: an acting client is not connected.
      if (name === 'actingFor' || name === 'disconnect' || name === 'constructor') {
        continue;
      }
      const own: unknown = Reflect.get(client, name);
      const isField = Object.hasOwn(acting, name);
      if (name in prototype && !isSameCode(own, Reflect.get(acting, name), isField)) {
        throw bypassError(`this client has a patch of ${name}, which actingFor cannot pass on`);
      }
    }
    layer = Object.getPrototypeOf(layer) as object;
  }
}

/** Gives the events of subscriptions their `endsTransaction`. @internal */

import { StreamEvent } from './events.js';

/** Makes a subclass add its fields to an existing object. */
const Existing = function (target: object): object {
  return target;
} as unknown as new (target: object) => object;

/**
 * A private field is invisible to deep equality. Declared in StreamEvent, it would make that type
 * nominal, and enlarge the events of reads.
 */
class Marked extends Existing {
  readonly #isEnd: boolean;

  constructor(event: StreamEvent, isEnd: boolean) {
    super(event);
    this.#isEnd = isEnd;
  }

  static {
    Object.defineProperty(StreamEvent.prototype, 'endsTransaction', {
      get(this: object): boolean | undefined {
        return #isEnd in this ? this.#isEnd : undefined;
      },
    });
  }
}

/** @internal */
export function markTransactionEnd(event: StreamEvent, isEnd: boolean): void {
  new Marked(event, isEnd);
}

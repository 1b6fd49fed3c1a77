/** Detects calls that were abandoned while they wait for events. @internal */

import { warn } from './platform.js';

const GROWTH_BEFORE_WARNING = 3;

/**
 * A promise that has lost a `Promise.race` is indistinguishable from one that is still awaited, so
 * it must receive its events. But the calls of a loop that abandons them pile up on an idle
 * subscription, whereas a pool of consumers has a fixed size.
 *
 * @internal
 */
export class PendingCalls {
  /** How many of them wait in the library. */
  waiting = 0;
  #count = 0;
  #peak = 0;
  #growth = 0;

  add(): void {
    this.#count += 1;
    if (this.#count > this.#peak) {
      this.#peak = this.#count;
      if (this.waiting > 0 && ++this.#growth === GROWTH_BEFORE_WARNING) {
        warn(
          `${this.#count} calls are waiting on one subscription. A call that has lost a ` +
            'Promise.race still takes the next events; use nextEvents({ timeoutMs }) instead.',
        );
      }
    }
  }

  remove(): void {
    this.#count -= 1;
  }
}

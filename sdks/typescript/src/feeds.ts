/** Delivers items one by one that arrive in batches. @internal */
export class Feed<T> {
  #items: readonly T[] = [];
  #next = 0;
  #filling: Promise<boolean> | undefined;
  /** The last item that was delivered. */
  last: T | undefined;
  readonly #fetch: () => Promise<readonly T[] | undefined>;

  /** `fetch` returns the next batch, or undefined after the last. */
  constructor(fetch: () => Promise<readonly T[] | undefined>) {
    this.#fetch = fetch;
  }

  /** Whether it has delivered all that it has fetched, and fetches nothing. */
  get isIdle(): boolean {
    return this.#filling === undefined && this.#next >= this.#items.length;
  }

  /** Returns the items that were fetched but not delivered yet. */
  rest(): readonly T[] {
    const rest = this.#items.slice(this.#next);
    this.#items = [];
    this.#next = 0;
    return rest;
  }

  /** Returns the next item. Calls may overlap: each gets a different item. */
  next(): Promise<IteratorResult<T, undefined>> {
    // Most items have been fetched already, and waiting for each would take as long as everything
    // else.
    return this.#next < this.#items.length ? Promise.resolve(this.#take()) : this.#later();
  }

  #take(): IteratorResult<T, undefined> {
    const value = this.#items[this.#next] as T;
    this.#next += 1;
    this.last = value;
    return { done: false, value };
  }

  async #later(): Promise<IteratorResult<T, undefined>> {
    while (this.#next >= this.#items.length) {
      this.#filling ??= this.#fill();
      if (!(await this.#filling)) {
        return { done: true, value: undefined };
      }
    }
    return this.#take();
  }

  async #fill(): Promise<boolean> {
    try {
      const items = await this.#fetch();
      this.#items = items ?? [];
      this.#next = 0;
      return items !== undefined;
    } finally {
      this.#filling = undefined;
    }
  }
}

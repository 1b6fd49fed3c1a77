/** Starts a client's operations, on its own behalf or on a person's. @internal */

import { addon } from './addon.js';
import { deadline } from './arguments.js';
import { checked } from './failures.js';
import { ClosedError } from './generated.js';
import type { Started, U64 } from './native.js';
import { type Answer, queue, run } from './queue.js';
import type { Traceable, Tracer, WriteSpan } from './tracer.js';
import type { BeforeWrite, CallOptions } from './types.js';

/** Closes clients in the background that were collected without being closed. */
const forgotten = new FinalizationRegistry((handle: U64) => {
  queue.discard(handle);
});

/** A client of the library. Subscriptions and cursors keep it from being collected. @internal */
export class ClientHandle implements Traceable {
  readonly maskSql = addon.maskSql;
  isClosed = false;
  tracer: Tracer | undefined;

  constructor(
    readonly handle: U64,
    readonly addresses: readonly string[],
    readonly beforeWrite: BeforeWrite | undefined,
  ) {
    forgotten.register(this, handle, this);
  }

  /** Runs a call of a reader or a subscription, which `owner` keeps alive. */
  run<T>(
    name: string,
    target: unknown,
    owner: object,
    start: (tag: number) => Started,
    decode: (answer: Answer) => T,
    signal: AbortSignal | undefined,
  ): Promise<T> {
    return this.tracer === undefined
      ? run(owner, start, decode, signal)
      : this.tracer(name, target, (run<T>).bind(undefined, owner, start, decode, signal));
  }

  checkOpen(): void {
    if (this.isClosed) {
      throw new ClosedError('the client is closed');
    }
  }

  close(timeoutMs: U64): Promise<void> {
    this.isClosed = true;
    forgotten.unregister(this);
    const start = (tag: number): Started => queue.close(this.handle, timeoutMs, tag);
    return run(this, start, () => undefined);
  }
}

/** Submits an operation of a client. @internal */
export type Start = (client: U64, timeoutMs: U64, tag: number, span?: WriteSpan) => Started;

/** @internal */
export class Caller {
  #closing: Promise<void> | undefined;

  constructor(
    readonly client: ClientHandle,
    private readonly actor?: readonly [user: string, purpose: string],
  ) {}

  actingFor(user: string, purpose: string): Caller {
    this.#checkActing();
    const acting = new Caller(this.client, [user, purpose]);
    // The library validates the person now, rather than at the first call.
    acting.withHandle(() => undefined);
    return acting;
  }

  #checkActing(): void {
    if (this.actor !== undefined && this.#closing !== undefined) {
      throw new ClosedError('the client acting for this person is closed');
    }
  }

  /**
   * Calls `start` with the client's handle. A person's handle lasts only for that call: finalizers
   * run late or never, and a service creates such a client for each request.
   */
  withHandle<T>(start: (client: U64) => T): T {
    if (this.actor === undefined) {
      return start(this.client.handle);
    }
    this.#checkActing();
    const acting = checked(queue.actingFor(this.client.handle, ...this.actor));
    try {
      return start(acting);
    } finally {
      queue.actingClose(acting);
    }
  }

  run<T>(
    name: string,
    target: unknown,
    start: Start,
    decode: (answer: Answer) => T,
    options: CallOptions,
  ): Promise<T> {
    const { tracer } = this.client;
    // With an arrow function instead of `bind`, untraced calls would allocate its scope too.
    return tracer === undefined
      ? this.#run(start, decode, options)
      : tracer(name, target, (this.#run<T>).bind(this, start, decode, options));
  }

  #run<T>(
    start: Start,
    decode: (answer: Answer) => T,
    options: CallOptions,
    span?: WriteSpan,
  ): Promise<T> {
    return run(
      this,
      (tag) => this.withHandle((client) => start(client, deadline(options.timeoutMs), tag, span)),
      decode,
      options.signal,
    );
  }

  close(timeoutMs: U64): Promise<void> {
    this.#closing ??= this.actor === undefined ? this.client.close(timeoutMs) : Promise.resolve();
    return this.#closing;
  }
}

/** An instance of the module for one client, with its sockets and its timer. @internal */

import { later, nowMs, soon } from './clock.js';
import { Module, type Sink } from './module.js';
import { Sockets } from './sockets.js';

/** The longest delay that a timer supports. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The destination and the level of all modules' log messages. @internal */
export const log: { level: number; sink?: Sink | null } = { level: 0 };

/** Receives the events of a module. @internal */
export interface Listener {
  /** Returns a number for a new object, unique among all modules. */
  nextNumber(): number;
  /** Called after the module has run, when calls may have ended. */
  worked(module: Module): void;
  /** Called when the module cannot be used any more. */
  failed(why: string): void;
}

/**
 * Each client has its own, so that a panic does not end the calls of other clients, and because
 * runtimes at the edge do not let a request use the sockets and timers of another.
 *
 * @internal
 */
export class Instance {
  readonly #listener: Listener;
  readonly #sockets = new Sockets({
    connected: (socket) => {
      this.enter((module) => {
        module.connected(socket);
      });
    },
    received: (socket, bytes) => {
      this.enter((module) => {
        module.received(socket, bytes);
      });
    },
    disconnected: (socket, why) => {
      this.enter((module) => {
        module.disconnected(socket, why);
      });
    },
  });
  #module: Module | undefined;
  #logLevel = 0;
  /** The module's panic message. */
  #panic: string | undefined;
  #cancelTimer: (() => void) | undefined;
  #timerAtMs = Infinity;

  constructor(listener: Listener) {
    this.#listener = listener;
  }

  async start(compiled: WebAssembly.Module, paths: Map<string, string>): Promise<void> {
    this.#sockets.paths = paths;
    const write: Sink = (level, target, message) => {
      if (target === 'panic') {
        this.#panic = message;
      }
      // Deferred, because the module is running now, and a logger may call it again.
      soon(() => log.sink?.(level, target, message));
    };
    const nextNumber = (): number => this.#listener.nextNumber();
    this.#module = await Module.start(compiled, nextNumber, this.#sockets, write);
  }

  /** The module, or undefined after it has failed. */
  get module(): Module | undefined {
    return this.#module;
  }

  /** Calls the module. Returns undefined if it has failed, now or before. */
  enter<T>(work: (module: Module) => T): T | undefined {
    const module = this.#module;
    if (module === undefined) {
      return undefined;
    }
    try {
      if (this.#logLevel !== log.level) {
        this.#logLevel = log.level;
        module.setLogLevel(log.level);
      }
      const done = work(module);
      this.#wakeIn(module.waitMs());
      this.#listener.worked(module);
      return done;
    } catch (error) {
      this.#failed(error);
      return undefined;
    }
  }

  /** After a panic nothing in the module can be trusted. */
  #failed(error: unknown): void {
    this.#module = undefined;
    this.#sockets.closeAll();
    this.#wakeIn(Infinity);
    this.#listener.failed(this.#panic ?? String(error));
  }

  #wakeIn(waitMs: number): void {
    const atMs = nowMs() + waitMs;
    // If the timer fires too early, it is set again.
    if (atMs >= this.#timerAtMs && waitMs !== Infinity) {
      return;
    }
    this.#cancelTimer?.();
    this.#timerAtMs = atMs;
    if (waitMs !== Infinity) {
      const wake = (): void => {
        this.#timerAtMs = Infinity;
        this.enter((module) => {
          module.tick();
        });
      };
      this.#cancelTimer = later(Math.max(0, Math.min(Math.ceil(waitMs), MAX_TIMER_MS)), wake);
    }
  }
}

/** An instance of the module for the functions that need no client. @internal */

import { PanicError } from './generated.js';
import { type Answer, type Conversion, Module, type Piece } from './module.js';
import type { U64 } from './native.js';

/** An instance whose memory has grown beyond this is left to the garbage collector. */
const KEPT_BYTES = 8 * 1_048_576;

/** Starts its instance when it is first needed. @internal */
export class Converter {
  readonly #compiled: WebAssembly.Module;
  #module: Module | undefined;

  constructor(compiled: WebAssembly.Module) {
    this.#compiled = compiled;
  }

  /** Runs a function; its answer is readable until the next call. */
  run(name: Conversion, numbers: readonly U64[], pieces: readonly Piece[]): Answer {
    const module = this.#module ?? Module.startOffline(this.#compiled);
    // After a panic nothing in the module can be trusted, so it is only kept once it has answered.
    this.#module = undefined;
    const message = module.write(numbers, pieces);
    let answer: Answer;
    try {
      answer = module.ask(name, message);
    } catch (error) {
      throw new PanicError(`the module has failed in ${name}: ${String(error)}`);
    }
    this.#module = module.memoryBytes <= KEPT_BYTES ? module : undefined;
    return answer;
  }
}

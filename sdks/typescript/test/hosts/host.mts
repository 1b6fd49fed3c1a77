/** Runs programs in the project where `cargo xtask test typescript-hosts` installs the packages. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { until } from '../../test/harness.mjs';

export const PROJECT = process.env['KIMBERLITE_HOSTS'] ?? assert.fail('KIMBERLITE_HOSTS is unset');

/** Returns the path of a file of the repository. */
export const source = (path: string): string =>
  fileURLToPath(new URL(`../../../../${path}`, import.meta.url));

type Variables = Readonly<Record<string, string | undefined>>;

export class Program implements AsyncDisposable {
  output = '';
  readonly #child: ChildProcess;
  readonly #closed: Promise<unknown>;

  constructor(command: string, words: string[], variables: Variables = {}, cwd = PROJECT) {
    const env = { ...process.env, NEXT_TELEMETRY_DISABLED: '1', NO_COLOR: '1', ...variables };
    this.#child = spawn(command, words, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [this.#child.stdout, this.#child.stderr]) {
      stream?.setEncoding('utf8').on('data', (text: string) => (this.output += text));
    }
    this.#closed = once(this.#child, 'close');
  }

  /** Waits until the output matches. */
  async prints(pattern: RegExp): Promise<RegExpExecArray> {
    await until(() => pattern.test(this.output) || this.#child.exitCode !== null);
    return pattern.exec(this.output) ?? assert.fail(this.output);
  }

  async status(): Promise<number | null> {
    await this.#closed;
    return this.#child.exitCode;
  }

  /** Sends SIGTERM, and waits for the exit. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill();
    await this.#closed;
  }
}

/** Runs Node, which must succeed, and returns its output. */
export async function node(words: string[], variables: Variables = {}): Promise<string> {
  const program = new Program(process.execPath, words, variables);
  assert.equal(await program.status(), 0, program.output);
  return program.output;
}

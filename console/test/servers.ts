/** Real servers on loopback, from the development build. */

import { Client, loadModule } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { until } from '../../sdks/typescript/test/harness.mjs';

const REPOSITORY = fileURLToPath(new URL('../..', import.meta.url));
const TARGET = resolve(REPOSITORY, process.env['CARGO_TARGET_DIR'] ?? 'target');

export class Server implements AsyncDisposable {
  readonly directory = mkdtempSync(join(tmpdir(), 'kimberlite-console-'));
  readonly #cleanups: (() => Promise<unknown>)[] = [];
  #child: ChildProcess | undefined;
  #hasDatabase = false;
  output = '';
  address = '';
  /** The token of an admin of all tenants. */
  token = '';

  get url(): string {
    return `http://${this.address}/console/`;
  }

  /** Runs a program in the server's directory and returns its output. */
  run(program: string, ...args: string[]): string {
    const options = { cwd: this.directory, encoding: 'utf8', stdio: 'pipe' } as const;
    const env = {
      ...process.env,
      ...(this.address && { KIMBERLITE_ADDRESS: this.address, KIMBERLITE_TOKEN: this.token }),
    };
    return execFileSync(join(TARGET, 'debug', program), args, { ...options, env });
  }

  /** Writes the configuration, and adds the admin's token to it. */
  configure(toml: string): void {
    writeFileSync(join(this.directory, 'server.toml'), `tenants = [1]\n${toml}\n`);
    this.token = this.addToken('clinic-app', 'admin', '*');
  }

  addToken(name: string, role: string, tenants: string, ...more: string[]): string {
    const options = ['--name', name, '--role', role, '--tenants', tenants, ...more];
    const output = this.run(
      'kimberlite-server',
      'token',
      ...options,
      '--config=server.toml',
      '--add',
    );
    return /^kmb_\S+/m.exec(output)?.[0] ?? assert.fail(output);
  }

  async start(): Promise<void> {
    if (!this.#hasDatabase) this.run('kimberlite-server', 'init', '--config=server.toml');
    this.#hasDatabase = true;
    const file = join(this.directory, 'port');
    writeFileSync(file, '');
    const port = (): string => readFileSync(file, 'utf8');
    const args = ['--config=server.toml', '--port-file=port'];
    await this.#spawn('kimberlite-server', args, () => port().endsWith('\n'));
    this.address = `127.0.0.1:${port().trim()}`;
  }

  /** Stops the server. If it is started again, it has the same address. */
  async stop(): Promise<void> {
    const child = this.#child ?? assert.fail('the server is not running');
    child.kill();
    await once(child, 'close');
  }

  /** Suspends the process, so that it accepts connections but does not respond. */
  async whileFrozen(work: () => Promise<void>): Promise<void> {
    const child = this.#child ?? assert.fail('the server is not running');
    child.kill('SIGSTOP');
    await work().finally(() => child.kill('SIGCONT'));
  }

  /** Changes the configuration of the running server. */
  async reload(edit: (toml: string) => string): Promise<void> {
    const [file, logged] = [join(this.directory, 'server.toml'), this.output.length];
    writeFileSync(file, edit(readFileSync(file, 'utf8')));
    this.#child?.kill('SIGHUP');
    await until(() => this.output.includes('reloaded', logged));
  }

  /** Starts `kimberlite dev`, and takes the console's address from its output. */
  async startDev(...args: string[]): Promise<void> {
    await this.#spawn('kimberlite', ['dev', ...args], () => this.output.includes('Ctrl-C'));
    this.address = new URL(this.printed('console')).host;
    this.token = this.printed('token');
  }

  printed(label: string): string {
    return (
      new RegExp(`^  ${label} +(\\S+)`, 'm').exec(this.output)?.[1] ?? assert.fail(this.output)
    );
  }

  async #spawn(program: string, args: string[], isReady: () => boolean): Promise<void> {
    const listen = `--listen=${this.address || '127.0.0.1:0'}`;
    const child = spawn(join(TARGET, 'debug', program), [...args, listen], {
      cwd: this.directory,
    });
    this.#child = child;
    const closed = once(child, 'close');
    const stop = (): boolean => child.kill();
    process.once('exit', stop);
    this.#cleanups.push(() => {
      process.off('exit', stop);
      stop();
      return closed;
    });
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (text) => (this.output += String(text)));
    }
    await until(() => {
      assert.equal(child.exitCode ?? child.signalCode, null, this.output);
      return isReady();
    });
  }

  /** Connects as the admin. */
  async connect(): Promise<Client> {
    await loadModule(new URL('../../sdks/wasm/dist/kimberlite.wasm', import.meta.url));
    const options = { addresses: [this.address], tenantId: 1, authToken: this.token };
    const client = await Client.connect(options);
    this.#cleanups.push(() => client.disconnect());
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
    rmSync(this.directory, { recursive: true });
  }
}

/** A kimberlite-server with an empty database, for the duration of one test. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { ConnectOptions } from '@kimberlite/client';
import { test, until } from '../test/harness.mjs';

const REPOSITORY = fileURLToPath(new URL('../../..', import.meta.url));
const TARGET = resolve(REPOSITORY, process.env['CARGO_TARGET_DIR'] ?? 'target');
const PROGRAM = process.env['KIMBERLITE_SERVER'] ?? join(TARGET, 'debug/kimberlite-server');

export function withServer(name: string, body: (options: ConnectOptions) => unknown): void {
  test(name, async () => {
    const directory = mkdtempSync(join(tmpdir(), 'kimberlite-'));
    const [portFile, authToken] = [join(directory, 'port'), 'node-token'];
    writeFileSync(portFile, '');
    const flags = ['--data-dir', join(directory, 'data'), '--listen', '127.0.0.1:0'];
    flags.push('--port-file', portFile, '--dev-token', authToken);
    const server = spawn(PROGRAM, flags, { stdio: 'ignore' });
    const exited = once(server, 'exit');
    const kill = (): boolean => server.kill('SIGKILL');
    // A test that times out exits without running `finally`.
    process.once('exit', kill);
    try {
      const port = (): string | undefined => /(\d+)\n/.exec(readFileSync(portFile, 'utf8'))?.[1];
      await until(() => port() !== undefined || server.exitCode !== null);
      assert.equal(server.exitCode, null);
      await body({ addresses: [`127.0.0.1:${port() ?? ''}`], tenantId: 1, authToken });
    } finally {
      process.off('exit', kill);
      kill();
      await exited;
      rmSync(directory, { recursive: true });
    }
  });
}

/** The package under the fake timers of node:test. `typescript-hosts` adds other runners. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import './addon.mjs';
import { test } from '../test/harness.mjs';

const PROGRAM = fileURLToPath(new URL('programs/mock-timers.mjs', import.meta.url));
const MODULES = ['@kimberlite/client', '@kimberlite/client/typed'];
const OPTIONS = JSON.stringify({ addresses: ['memory:'], tenantId: 1 });

if (!('bun' in process.versions)) {
  test('timers may be fake before or after the import, or absent', async () => {
    const run = async (when: string): Promise<void> => {
      const words = [PROGRAM, when, ...MODULES, OPTIONS];
      const { stdout } = await promisify(execFile)(process.execPath, words, { timeout: 200_000 });
      assert.match(stdout, /passed/, when);
    };
    await Promise.all(['before', 'after', 'removed'].map(run));
  });
}

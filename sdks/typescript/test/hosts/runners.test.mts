/** Both packages in Jest, Vitest and node:test, with fake timers, in Node's realm and in jsdom. */

import assert from 'node:assert/strict';
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { ConnectOptions } from '@kimberlite/client';
import { buildSync } from 'esbuild';
import { contract } from '../fake-timer-contract.mjs';
import { withServer } from '../server.mjs';
import { PROJECT, node, source } from './host.mjs';

const SUITES = join(PROJECT, 'suites');
const WASM = join(PROJECT, 'node_modules/@kimberlite/wasm');
const BUILD = source('sdks/typescript/build');

// Packing it would need the optimized module.
for (const name of ['package.json', 'dist']) {
  cpSync(source(`sdks/wasm/${name}`), join(WASM, name), { recursive: true });
}

/** Writes a test file for each environment, with timers faked before or after the import. */
function writeSuites(runner: 'jest' | 'vitest', name: string, options: ConnectOptions): void {
  rmSync(SUITES, { recursive: true, force: true });
  const format = runner === 'jest' && name === 'client' ? 'cjs' : 'esm';
  const load = format === 'cjs' ? 'require' : 'await import';
  const tools = runner === 'jest' ? '{ jest as timers, test }' : '{ vi as timers, test }';
  for (const environment of ['node', 'jsdom']) {
    for (const when of ['before', 'after']) {
      const contents = `
        import ${tools} from '${runner === 'jest' ? '@jest/globals' : 'vitest'}';
        import { contract } from './fake-timer-contract.mjs';
        ${when === 'before' ? 'timers.useFakeTimers();' : ''}
        const sdk = ${load}('@kimberlite/${name}');
        const typed = ${load}('@kimberlite/${name}/typed');
        ${when === 'after' ? 'timers.useFakeTimers();' : ''}
        for (const { name, run } of contract) {
          test(name, () => run({ sdk, typed, options: ${JSON.stringify(options)} }), 100_000);
        }`;
      buildSync({
        stdin: { contents, resolveDir: BUILD },
        outfile: join(SUITES, `${environment}-${when}.test.${format === 'cjs' ? 'cjs' : 'mjs'}`),
        banner: { js: `/** @${runner}-environment ${environment} */` },
        bundle: true,
        packages: 'external',
        platform: 'node',
        format,
      });
    }
  }
  writeFileSync(join(SUITES, 'package.json'), '{}\n');
}

const ALL_PASSED = new RegExp(`Tests:? +${4 * contract.length} passed`);

for (const name of ['client', 'wasm']) {
  withServer(`@kimberlite/${name} in Jest`, async (options) => {
    writeSuites('jest', name, options);
    const flags = name === 'wasm' ? ['--experimental-vm-modules'] : [];
    const config = JSON.stringify({ rootDir: SUITES, transform: {} });
    const jest = ['node_modules/jest/bin/jest.js', '--runInBand', '--config', config];
    assert.match(await node([...flags, ...jest]), ALL_PASSED);
  });

  withServer(`@kimberlite/${name} in Vitest`, async (options) => {
    writeSuites('vitest', name, options);
    // In the default pool, jsdom's Event replaces Node's, and no WebSocket can open.
    const pool = name === 'wasm' ? ['--pool=vmForks'] : [];
    const vitest = ['node_modules/vitest/vitest.mjs', 'run', '--dir', SUITES, ...pool];
    assert.match(await node(vitest), ALL_PASSED);
  });
}

withServer('@kimberlite/wasm under the timers of node:test', async (options) => {
  const modules = ['index', 'typed'].map((name) => pathToFileURL(`${WASM}/dist/${name}.js`).href);
  for (const when of ['before', 'after']) {
    const program = join(BUILD, 'programs/mock-timers.mjs');
    assert.match(await node([program, when, ...modules, JSON.stringify(options)]), /passed/);
  }
});

withServer("the WebAssembly client works with the native package's classes", async (options) => {
  const program = `
    import assert from 'node:assert/strict';
    import * as native from '@kimberlite/client';
    import { Aggregate, EventCodec } from '@kimberlite/client/typed';
    import { Client } from '@kimberlite/wasm';
    const client = await Client.connect(${JSON.stringify(options)});
    await assert.rejects(client.streamInfo('s'), native.StreamNotFoundError);
    const [codec, createStream] = [new EventCodec({ a: null }), native.DataClass.NonPHI];
    const counter = new Aggregate({ codec, createStream, initial: () => 0, evolve: (n) => n + 1 });
    await counter.execute(client, 's', () => [{ type: 'a', data: {} }]);
    assert.equal((await counter.load(client, 's')).state, 1);
    await client.disconnect();`;
  await node(['--input-type=module', '--eval', program]);
});

/** Tests the package in workerd, the runtime of Cloudflare Workers. */

import { execFile } from 'node:child_process';
import { mkdir, readdir, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Server, TOKEN } from './server.mjs';
import { test } from '../../typescript/test/harness.mjs';

const sdk = fileURLToPath(new URL('..', import.meta.url));

/** Sends requests to the example, one after the other and several at a time. */
const REQUESTS = `
const get = async (worker, path) => (await (await worker.fetch('http://edge' + path)).json()).times;
export default {
  async test(_controller, { EXAMPLE }) {
    const turns = [await get(EXAMPLE, '/turns'), await get(EXAMPLE, '/turns')];
    const together = await Promise.all(Array(20).fill('/together').map((path) => get(EXAMPLE, path)));
    const all = await get(EXAMPLE, '/together');
    if (turns.join() !== '1,2' || Math.max(...together) !== 20 || all !== 21) {
      throw new Error('unexpected counts: ' + [turns, together, all].join(' and '));
    }
  }
}`;

test('a worker at the edge appends and queries, for many requests at a time', async () => {
  await using server = await Server.start();
  const folder = join(sdk, 'build/edge');
  await mkdir(folder, { recursive: true });
  const module = (name: string, file: string): string => {
    const kind = file.endsWith('.wasm') ? 'wasm' : 'esModule';
    return `(name = "${name}", ${kind} = embed "${relative(folder, join(sdk, file))}")`;
  };
  const code = (await readdir(join(sdk, 'dist'))).filter((name) => name.endsWith('.js'));
  // The names under which a bundler would find them.
  const modules = [
    module('worker.js', '../../examples/wasm/worker.js'),
    module('@kimberlite/wasm', 'dist/index.js'),
    module('@kimberlite/wasm/kimberlite.wasm', 'dist/kimberlite.wasm'),
    ...code.map((name) => module(`@kimberlite/${name}`, `dist/${name}`)),
  ];
  await writeFile(join(folder, 'requests.js'), REQUESTS);
  const configuration = join(folder, 'workerd.capnp');
  await writeFile(
    configuration,
    `@0xa2b3c4d5e6f70819;
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (services = [
  (name = "internet", network = (allow = ["private"])),
  (name = "example", worker = (
    compatibilityDate = "2026-12-01",
    bindings = [
      (name = "KIMBERLITE_ADDRESS", text = "${server.address}"),
      (name = "KIMBERLITE_TOKEN", text = "${TOKEN}"),
    ],
    modules = [${modules.join(', ')}],
  )),
  (name = "requests", worker = (
    compatibilityDate = "2026-12-01",
    bindings = [(name = "EXAMPLE", service = "example")],
    modules = [(name = "requests.js", esModule = embed "requests.js")],
  )),
]);
`,
  );
  const workerd = createRequire(import.meta.url).resolve('workerd/bin/workerd');
  await promisify(execFile)(workerd, ['test', configuration]);
});

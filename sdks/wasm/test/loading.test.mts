/** Tests the package where frameworks and bundlers leave something out. */

import assert from 'node:assert/strict';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type * as Package from '../dist/index.js';
import { rejectingAddress } from './server.mjs';
import { test } from '../../typescript/test/harness.mjs';

const sdk = fileURLToPath(new URL('..', import.meta.url));

/** Imports a new copy of the package's code, without its module. */
async function importCode(name: string): Promise<typeof Package> {
  const folder = join(sdk, 'build/copies', name);
  const filter = (path: string): boolean => !path.endsWith('.wasm');
  await cp(join(sdk, 'dist'), folder, { recursive: true, filter });
  return (await import(pathToFileURL(join(folder, 'index.js')).href)) as typeof Package;
}

test('a page can be prerendered where there is no navigator', async () => {
  assert.ok(Reflect.deleteProperty(globalThis, 'navigator'));
  await assert.doesNotReject(importCode('prerendered'));
});

test('a client is disposable in a browser without Symbol.asyncDispose', async () => {
  // The property cannot be deleted, so a copy of Symbol without it takes the global's place.
  const original = Symbol;
  const { asyncDispose: _, ...properties } = Object.getOwnPropertyDescriptors(original);
  const copy = Object.defineProperties(original.bind(undefined), properties);
  globalThis.Symbol = copy;
  try {
    const { Client } = await importCode('undisposable');
    assert.equal(typeof copy.asyncDispose, 'symbol');
    assert.equal(typeof Reflect.get(Client.prototype, copy.asyncDispose), 'function');
  } finally {
    globalThis.Symbol = original;
  }
});

test('a bundle without the module says how to get it', async () => {
  const { Client } = await importCode('bundled');
  await assert.rejects(Client.connect({ addresses: [await rejectingAddress()], tenantId: 1 }), {
    detail: /copy the package's dist\/kimberlite\.wasm/,
  });
});

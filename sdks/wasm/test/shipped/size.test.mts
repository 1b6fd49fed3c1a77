/** Tests the download size, which requires the optimized module: `cargo xtask test package`. */

import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { gzipSync } from 'node:zlib';
import { test } from '../../../typescript/test/harness.mjs';

test('what a page loads is within the download limit, compressed', async () => {
  const limit = 1000 * Number(process.env['DOWNLOAD_LIMIT_KB']);
  const dist = new URL('../../dist/', import.meta.url);
  const loaded = (await readdir(dist)).filter(
    (name) => /\.(js|wasm)$/.test(name) && name !== 'typed.js',
  );
  const files = await Promise.all(loaded.map((name) => readFile(new URL(name, dist))));
  const bytes = files.reduce((sum, file) => sum + gzipSync(file).length, 0);
  assert.ok(bytes > 100_000 && bytes <= limit, `${bytes} bytes; the limit is ${limit}`);
  console.log(`${loaded.length} files, ${bytes} bytes compressed`);
});

test('typed events add at most 9 KB to a page that imports them', async () => {
  const bytes = gzipSync(await readFile(new URL('../../dist/typed.js', import.meta.url))).length;
  assert.ok(bytes <= 9_000, `${bytes} bytes`);
});

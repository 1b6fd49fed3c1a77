/** Tests the download size, which requires the optimized module: `cargo xtask test package`. */

import assert from 'node:assert/strict';
import { readdir, readFile } from 'node:fs/promises';
import { gzipSync } from 'node:zlib';
import { test } from '../../../typescript/test/harness.mjs';

test('a page loads at most 330 KB, compressed', async () => {
  const dist = new URL('../../dist/', import.meta.url);
  const loaded = (await readdir(dist)).filter((name) => /\.(js|wasm)$/.test(name));
  const files = await Promise.all(loaded.map((name) => readFile(new URL(name, dist))));
  const bytes = files.reduce((sum, file) => sum + gzipSync(file).length, 0);
  assert.ok(bytes > 100_000 && bytes <= 330_000, `${bytes} bytes`);
  console.log(`${loaded.length} files, ${bytes} bytes compressed`);
});

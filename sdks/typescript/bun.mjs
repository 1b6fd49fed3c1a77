// Bun takes this file of a platform's package, so that its bundler includes the engine library.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import engine from './libkimberlite_embedded.so' with { type: 'file' };

export const addon = require('./kimberlite.node');

/** Calls `load` with the path of the engine library, and returns its result. */
export function withEngine(load) {
  const path = resolve(import.meta.dir, engine);
  if (!/^(\/\$bunfs|B:\\~BUN)/.test(path)) {
    return load(path);
  }
  // The system cannot load a file that is inside a compiled program.
  const directory = mkdtempSync(join(tmpdir(), 'kimberlite-'));
  try {
    const copy = join(directory, basename(path));
    writeFileSync(copy, readFileSync(path));
    return load(copy);
  } finally {
    // Windows cannot delete a loaded library.
    if (process.platform !== 'win32') {
      rmSync(directory, { recursive: true });
    }
  }
}

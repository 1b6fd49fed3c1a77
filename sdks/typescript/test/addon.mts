/**
 * Lets the package find the addon that was built in this repository, unless KIMBERLITE_NODE_ADDON
 * names another one. Tests import this first.
 */

import { copyFileSync, existsSync, renameSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const LIBRARIES: Readonly<Record<string, string>> = {
  darwin: 'libkimberlite_node.dylib',
  win32: 'kimberlite_node.dll',
};

if (!process.env['KIMBERLITE_NODE_ADDON']) {
  const repository = fileURLToPath(new URL('../../..', import.meta.url));
  const target = resolve(repository, process.env['CARGO_TARGET_DIR'] ?? 'target');
  const library = join(target, 'debug', LIBRARIES[process.platform] ?? 'libkimberlite_node.so');
  if (!existsSync(library)) {
    console.error(`${library} is missing; build it: cargo xtask build`);
    process.exit(1);
  }
  // Node recognises addons by their ending. Another process may have the old copy loaded.
  const addon = fileURLToPath(new URL('kimberlite.node', import.meta.url));
  const copy = `${addon}-${process.pid}`;
  copyFileSync(library, copy);
  renameSync(copy, addon);
  process.env['KIMBERLITE_NODE_ADDON'] = addon;
}

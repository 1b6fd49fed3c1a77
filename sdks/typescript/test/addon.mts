/**
 * Lets the package find the addon that was built in this repository, unless KIMBERLITE_NODE_ADDON
 * names another one. Tests import this first.
 */

import { copyFileSync, existsSync, renameSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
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
  const install = (from: string, name: string): string => {
    const to = fileURLToPath(new URL(name, import.meta.url));
    // Another process may have the old copy loaded.
    copyFileSync(from, `${to}-${process.pid}`);
    renameSync(`${to}-${process.pid}`, to);
    return to;
  };
  const engine = basename(library).replace('_node', '_embedded');
  install(join(target, 'debug', engine), engine);
  // Node recognises addons by their ending.
  const addon = install(library, 'kimberlite.node');
  process.env['KIMBERLITE_NODE_ADDON'] = addon;
}

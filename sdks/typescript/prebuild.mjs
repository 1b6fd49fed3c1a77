/** Removes what was built before, and lets the examples find the package as if it were installed. */

import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, resolve } from 'node:path';

// What was removed from the sources must not stay in the package.
for (const folder of ['dist', 'build']) {
  rmSync(folder, { recursive: true, force: true });
}
const modules = '../../examples/typescript/node_modules';
for (const [name, folder] of [
  ['@kimberlite/client', '.'],
  ['@opentelemetry', 'node_modules/@opentelemetry'],
  ['@types/node', 'node_modules/@types/node'],
  ['zod', 'node_modules/zod'],
]) {
  const link = `${modules}/${name}`;
  mkdirSync(dirname(link), { recursive: true });
  rmSync(link, { recursive: true, force: true });
  symlinkSync(resolve(folder), link, 'junction');
}

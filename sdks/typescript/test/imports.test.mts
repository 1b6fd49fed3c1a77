/** The source files of both packages form layers. */

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { test } from '../test/harness.mjs';

/** The imports of each module, including types. A later directory replaces earlier files. */
function importsOf(directories: string[]): Map<string, string[]> {
  const imports = new Map<string, string[]>();
  for (const directory of directories.map((path) => new URL(path, import.meta.url))) {
    for (const file of readdirSync(directory)) {
      const paths = readFileSync(new URL(file, directory), 'utf8').matchAll(/'\.\/([\w-]+)\.js'/g);
      imports.set(
        file,
        Array.from(paths, ([, name]) => `${name}.ts`),
      );
    }
  }
  return imports;
}

test('no source files import each other in a cycle', () => {
  for (const imports of [importsOf(['../src/']), importsOf(['../src/', '../../wasm/src/'])]) {
    assert.ok(imports.get('client.ts')?.includes('types.ts'));
    const visit = (file: string, path: string[]): void => {
      assert.ok(!path.includes(file), [...path, file].join(' imports '));
      for (const imported of imports.get(file) ?? []) {
        visit(imported, [...path, file]);
      }
      imports.delete(file);
    };
    for (const file of imports.keys()) {
      visit(file, []);
    }
  }
});

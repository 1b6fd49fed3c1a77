/**
 * Usage: node build.mjs DIRECTORY
 *
 * Writes the files that the server serves to DIRECTORY, and the compiled tests to build/.
 * `cargo xtask console` runs this after it has built sdks/wasm.
 */

import { cpSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildSync } from '../sdks/typescript/node_modules/esbuild/lib/main.js';

const [outdir] = process.argv.slice(2);
if (!outdir) {
  throw new Error('usage: node build.mjs DIRECTORY');
}

const shared = { bundle: true, format: 'esm', target: 'es2024', loader: { '.sql': 'text' } };
const { metafile } = buildSync({
  ...shared,
  entryPoints: [
    { in: 'src/main.tsx', out: 'console' },
    { in: 'src/style.css', out: 'console' },
  ],
  outdir,
  minify: true,
  metafile: true,
});
cpSync('static', outdir, { recursive: true });
cpSync('../sdks/wasm/dist/kimberlite.wasm', join(outdir, 'kimberlite.wasm'));

function notice(directory) {
  const read = (name) => readFileSync(join(directory, name), 'utf8');
  const { name, version, license } = JSON.parse(read('package.json'));
  const file = readdirSync(directory).find((entry) => /^licen[cs]e/i.test(entry));
  if (file === undefined) {
    throw new Error(`${name} has no license file`);
  }
  return `==== ${name} ${version}: ${license} ====\n\n${read(file).trim()}\n\n`;
}

const bundled = Object.keys(metafile.inputs).flatMap(
  (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? [],
);
writeFileSync(join(outdir, 'licenses.txt'), [...new Set(bundled)].sort().map(notice).join(''));

rmSync('build', { recursive: true, force: true });
buildSync({
  ...shared,
  entryPoints: ['test/*.test.ts'],
  outdir: 'build',
  platform: 'node',
  external: ['playwright-core', '*.mjs'],
});

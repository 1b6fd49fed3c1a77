/**
 * Gathers in build/src what the package is compiled from: the sources of `@kimberlite/client`, some
 * of which are replaced by those in src. Writes their JavaScript and the module of the client core
 * to dist; tsc then checks the types and adds their declarations.
 */

import { execFileSync } from 'node:child_process';
import { copyFileSync, cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { buildSync } from '../typescript/node_modules/esbuild/lib/main.js';

// What was removed from the sources must not stay.
for (const folder of ['build', 'dist']) {
  rmSync(folder, { recursive: true, force: true });
}
for (const sources of ['../typescript/src', 'src']) {
  cpSync(sources, 'build/src', { recursive: true });
}
// Only a process can have databases in memory, and addons.
for (const name of [
  'testing.ts',
  'testing.mts',
  'index.mts',
  'typed.mts',
  'generated-addons.ts',
  'bundled.ts',
  'runtime.ts',
]) {
  rmSync(`build/src/${name}`);
}
// Tracing is an entry point of the package for Node.
for (const name of ['opentelemetry.ts', 'opentelemetry.mts']) {
  rmSync(`build/src/${name}`);
}

const module =
  process.env.KIMBERLITE_WASM_MODULE ||
  execFileSync('cargo', ['xtask', 'wasm'], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
mkdirSync('dist');
copyFileSync(module.trim(), 'dist/kimberlite.wasm');
// Pages download these files, and one compresses much better than many. Their source maps have the
// original text.
const options = { outdir: 'dist', format: 'esm', target: 'es2024', sourcemap: true };
buildSync({ ...options, entryPoints: ['build/src/files.ts'] });
buildSync({
  ...options,
  entryPoints: ['build/src/index.ts', 'build/src/typed.ts'],
  bundle: true,
  external: ['./files.js', './index.js'],
  minify: true,
  // Stack traces and consoles show the names of functions and classes.
  keepNames: true,
  // The package's "sideEffects" would drop the definition of Symbol.asyncDispose.
  ignoreAnnotations: true,
});
// Runtimes at the edge import it compiled.
writeFileSync(
  'dist/kimberlite.wasm.d.ts',
  'declare const compiled: WebAssembly.Module;\nexport default compiled;\n',
);

// The page of the examples finds the package as if it were installed.
const modules = '../../examples/wasm/node_modules/@kimberlite';
mkdirSync(modules, { recursive: true });
rmSync(`${modules}/wasm`, { recursive: true, force: true });
symlinkSync(process.cwd(), `${modules}/wasm`, 'junction');

// Both packages run the same tests of the consumer contract.
const contract = '../typescript/test/consumer-contract.mts';
buildSync({ ...options, entryPoints: [contract], outdir: 'build' });

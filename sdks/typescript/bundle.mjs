/**
 * Writes the package's JavaScript to dist; tsc adds the declarations. Node loads one file faster,
 * and with megabytes less memory, than one for each source.
 */

import { writeFileSync } from 'node:fs';
import { buildSync } from 'esbuild';

const options = {
  outdir: 'dist',
  platform: 'node',
  format: 'cjs',
  target: 'node26',
  sourcemap: true,
};
const index = { ...options, entryPoints: ['src/index.ts'], bundle: true, packages: 'external' };
// esbuild renames a class that refers to itself. `keepNames` would slow down every closure.
const footer = { js: "Object.defineProperty(Client, 'name', { value: 'Client' });" };
buildSync({ ...index, footer });
const others = ['src/opentelemetry', 'src/testing', 'src/typed'];
buildSync({ ...index, entryPoints: others.map((name) => `${name}.ts`), external: ['./index.js'] });
buildSync({
  ...options,
  entryPoints: others.map((name) => `${name}.mts`),
  format: 'esm',
  outExtension: { '.js': '.mjs' },
});

// To find the exports of a CommonJS file, `import` scans it, which takes longer than running it.
// The ES module therefore imports a one-line file, and lists the names itself.
const { metafile } = buildSync({ ...index, format: 'esm', write: false, metafile: true });
const names = metafile.outputs['dist/index.js'].exports.join(', ');
writeFileSync('dist/wrapper.js', "exports.sdk = require('./index.js');\n");
writeFileSync(
  'dist/index.mjs',
  `import { sdk } from './wrapper.js';\nexport const { ${names} } = sdk;\n`,
);

// Bundlers take this file of a platform's package, because none of them can read an addon.
// Packaging replaces the engine library's name with the platform's.

import fs from 'node:fs';
import modules from 'node:module';
import path from 'node:path';
import url from 'node:url';

/** The address of the bundle, where its format has one. In Turbopack, that of this file. */
export const bundleUrl = import.meta.url;

// Turbopack would put a page's copies among the public files, so it gets paths instead, which make
// it deploy the installed files.
const installed = (file) => url.pathToFileURL(file).href;

/** The address of the addon. Bundlers that understand `new URL` copy the file. */
export const addonUrl = () =>
  process.env.TURBOPACK
    ? installed(path.join(path.dirname(url.fileURLToPath(import.meta.url)), 'kimberlite.node'))
    : new URL('./kimberlite.node', import.meta.url).href;

/** The address of the engine library. */
export const engineUrl = () =>
  process.env.TURBOPACK
    ? installed(
        path.join(path.dirname(url.fileURLToPath(import.meta.url)), 'libkimberlite_embedded.so'),
      )
    : new URL('./libkimberlite_embedded.so', import.meta.url).href;

// The client's own files are CommonJS, whose `require` fails in a bundle that is an ES module.
export { fs, modules, path, url };

// Bundlers take this file of a platform's package, because none of them can read an addon.

/** The address of the bundle, where its format has one. */
export const bundleUrl = import.meta.url;

/** The address of the addon. Bundlers that understand this form copy the file. */
export const addonUrl = () => new URL('./kimberlite.node', import.meta.url).href;

/** The address of the engine library. Packaging replaces its name with the platform's. */
export const engineUrl = () => new URL('./libkimberlite_embedded.so', import.meta.url).href;

// The client's own files are CommonJS, whose `require` fails in a bundle that is an ES module.
export { default as fs } from 'node:fs';
export { default as modules } from 'node:module';
export { default as path } from 'node:path';
export { default as url } from 'node:url';

/** The declarations for `import`. bundle.mjs writes the module, which shares `require`'s objects. */
export * from './index.js';

/** Typed events and aggregates, for `import`. */
export * from './typed.js';

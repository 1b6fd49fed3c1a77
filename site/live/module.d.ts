/** The bytes of `kimberlite.wasm`, which the script `live` of package.json bundles. */
declare module 'kimberlite-module' {
  const bytes: Uint8Array<ArrayBuffer>;
  export default bytes;
}

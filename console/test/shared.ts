/** Modules that stay outside the bundle. These paths are equally valid from build/. */

export { test, until } from '../../sdks/typescript/test/harness.mjs';
export { startProvider } from '../../test-fixtures/oidc/provider.mjs';

/** Finds the native addon from inside a bundle. @internal */

import type * as fs from 'node:fs';
import type * as modules from 'node:module';
import type * as path from 'node:path';
import type * as url from 'node:url';

/** What a bundler has put in the addon's place: `bundled.mjs` of the platform's package. */
interface Bundled {
  readonly bundleUrl: string;
  readonly addonUrl: () => string;
  readonly fs: typeof fs;
  readonly modules: typeof modules;
  readonly path: typeof path;
  readonly url: typeof url;
}

function isBundled(loaded: unknown): loaded is Bundled {
  return typeof loaded === 'object' && loaded !== null && 'addonUrl' in loaded;
}

function copyOf(bundled: Bundled, bundle: string): string {
  try {
    return bundled.url.fileURLToPath(bundled.addonUrl());
  } catch {
    // A bundle without modules has no address.
    return bundled.path.join(bundled.path.dirname(bundle), 'kimberlite.node');
  }
}

/**
 * Returns the addon that a platform's package stands for: in a bundle the copy that came with it,
 * or else the installed one.
 *
 * @internal
 */
export function unbundle(loaded: unknown, platform: string): unknown {
  if (!isBundled(loaded)) {
    return loaded;
  }
  const bundle =
    typeof __filename === 'string' ? __filename : loaded.url.fileURLToPath(loaded.bundleUrl);
  const { createRequire } = loaded.modules;
  const [copy, fromBundle] = [copyOf(loaded, bundle), createRequire(bundle)];
  if (loaded.fs.existsSync(copy)) {
    return fromBundle(copy);
  }
  // pnpm shows a package only to those that depend on it.
  const fromClient = createRequire(fromBundle.resolve('@kimberlite/client'));
  return fromClient(`@kimberlite/client-${platform}`);
}

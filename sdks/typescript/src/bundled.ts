/** Finds the native addon from inside a bundle. @internal */

import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** What a bundler has put in the addon's place: `bundled.mjs` of the platform's package. */
interface Bundled {
  readonly bundleUrl: string;
  readonly addonUrl: () => string;
}

function isBundled(loaded: unknown): loaded is Bundled {
  return typeof loaded === 'object' && loaded !== null && 'addonUrl' in loaded;
}

function copyOf(bundled: Bundled, bundle: string): string {
  try {
    return fileURLToPath(bundled.addonUrl());
  } catch {
    // A bundle without modules has no address.
    return join(dirname(bundle), 'kimberlite.node');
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
  const bundle = typeof __filename === 'string' ? __filename : fileURLToPath(loaded.bundleUrl);
  const [copy, fromBundle] = [copyOf(loaded, bundle), createRequire(bundle)];
  if (existsSync(copy)) {
    return fromBundle(copy);
  }
  // pnpm shows a package only to those that depend on it.
  const fromClient = createRequire(fromBundle.resolve('@kimberlite/client'));
  return fromClient(`@kimberlite/client-${platform}`);
}

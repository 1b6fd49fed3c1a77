/** Finds the native addon from inside a bundle. @internal */

import type * as fs from 'node:fs';
import type * as modules from 'node:module';
import type * as path from 'node:path';
import type * as url from 'node:url';
import type { Addon } from './native.js';

/** What a bundler has put in the addon's place: `bundled.mjs` of the platform's package. */
interface Bundled {
  readonly bundleUrl: string;
  readonly addonUrl: () => string;
  readonly engineUrl: () => string;
  readonly fs: typeof fs;
  readonly modules: typeof modules;
  readonly path: typeof path;
  readonly url: typeof url;
}

/** What Bun gets in the addon's place: `bun.mjs` of the platform's package. */
interface ForBun {
  readonly addon: Addon;
  readonly withEngine: <T>(load: (path: string) => T) => T;
}

function isBundled(loaded: unknown): loaded is Bundled {
  return typeof loaded === 'object' && loaded !== null && 'addonUrl' in loaded;
}

function isForBun(loaded: unknown): loaded is ForBun {
  return typeof loaded === 'object' && loaded !== null && 'withEngine' in loaded;
}

/** Returns the path of a file that the bundler may have copied, under any name. */
function copyOf(bundled: Bundled, address: () => string): string | undefined {
  try {
    return bundled.url.fileURLToPath(address());
  } catch {
    // A bundle without modules has no address.
    return undefined;
  }
}

/**
 * Returns the addon that a platform's package stands for: in a bundle the copy that came with it,
 * or else the installed one.
 *
 * @internal
 */
export function unbundle(loaded: unknown, platform: string): unknown {
  if (isForBun(loaded)) {
    const { addon, withEngine } = loaded;
    addon.supplyEngine = () => withEngine((path) => addon.engineLoad?.(path));
    return addon;
  }
  if (!isBundled(loaded)) {
    return loaded;
  }
  const bundle =
    typeof __filename === 'string' ? __filename : loaded.url.fileURLToPath(loaded.bundleUrl);
  const { createRequire } = loaded.modules;
  const fromBundle = createRequire(bundle);
  const copy =
    copyOf(loaded, loaded.addonUrl) ??
    loaded.path.join(loaded.path.dirname(bundle), 'kimberlite.node');
  if (loaded.fs.existsSync(copy)) {
    const addon = fromBundle(copy) as Addon;
    const engine = copyOf(loaded, loaded.engineUrl);
    if (engine !== undefined && loaded.fs.existsSync(engine)) {
      addon.supplyEngine = () => addon.engineLoad?.(engine);
    }
    return addon;
  }
  // pnpm shows a package only to those that depend on it.
  const fromClient = createRequire(fromBundle.resolve('@kimberlite/client'));
  return fromClient(`@kimberlite/client-${platform}`);
}

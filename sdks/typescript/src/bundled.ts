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

/** Returns the path of a file that the bundler has provided, under any name, if it exists. */
function copyOf(bundled: Bundled, bundle: string, address: () => string): string | undefined {
  const { fs, path, url } = bundled;
  let href: string;
  try {
    href = address();
  } catch {
    // A bundle without modules has no address.
    return undefined;
  }
  if (href.startsWith('file:')) {
    return [url.fileURLToPath(href)].find(fs.existsSync);
  }
  // With webpack, Next.js gives a public address, but keeps the file among the server's.
  const name = path.join('static/media', path.basename(href));
  for (let at = bundle; at !== path.dirname(at);) {
    at = path.dirname(at);
    const found = [path.join(at, name), path.join(at, 'chunks', name)].find(fs.existsSync);
    if (found !== undefined || path.basename(at) === 'server') {
      return found;
    }
  }
  return undefined;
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
    copyOf(loaded, bundle, loaded.addonUrl) ??
    loaded.path.join(loaded.path.dirname(bundle), 'kimberlite.node');
  if (loaded.fs.existsSync(copy)) {
    const addon = fromBundle(copy) as Addon;
    const engine = copyOf(loaded, bundle, loaded.engineUrl);
    if (engine !== undefined) {
      addon.supplyEngine = () => addon.engineLoad?.(engine);
    }
    return addon;
  }
  // pnpm shows a package only to those that depend on it.
  const fromClient = createRequire(fromBundle.resolve('@kimberlite/client'));
  return fromClient(`@kimberlite/client-${platform}`);
}

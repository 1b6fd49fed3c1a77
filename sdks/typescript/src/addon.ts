/** Finds and loads the native addon. @internal */

import { ABI_VERSION } from './generated-abi.js';
import { requireAddon } from './generated-addons.js';
import { unbundle } from './bundled.js';
import { VERSION, VersionMismatchError } from './generated.js';
import type { Addon } from './native.js';

/** The environment variable with the path of another addon, such as one built from the sources. */
const OVERRIDE = 'KIMBERLITE_NODE_ADDON';

/** Returns the possible names of the addon's platform: on Linux there is one for each C library. */
function platforms(): string[] {
  const name = `${process.platform}-${process.arch}`;
  return process.platform === 'linux' ? [`${name}-gnu`, `${name}-musl`] : [name];
}

function requireChosen(path: string): unknown {
  // eslint-disable-next-line @typescript-eslint/no-require-imports -- only `require` loads addons
  return require(path) as unknown;
}

function load(): Addon {
  const tried: string[] = [];
  const chosen = process.env[OVERRIDE];
  const hasChosen = chosen !== undefined && chosen !== '';
  if (hasChosen && /\.(so|dylib|dll)$/i.test(chosen)) {
    throw new Error(
      `${OVERRIDE} is ${chosen}, but must name a .node file. ` +
        'Copy the kimberlite_node library to kimberlite.node in its directory, and use that path.',
    );
  }
  for (const name of hasChosen ? [chosen] : platforms()) {
    const failed = (reason: unknown): void => {
      const [line] = String(reason).split('\n');
      tried.push(`${name}: ${line}`);
    };
    let loaded: unknown;
    try {
      loaded = hasChosen ? requireChosen(name) : unbundle(requireAddon(name, failed), name);
    } catch (error) {
      failed(error);
    }
    if (loaded !== undefined) {
      const addon = loaded as Addon;
      checkVersion(name, addon);
      return addon;
    }
  }
  throw new Error(
    `@kimberlite/client found no native addon for ${process.platform}-${process.arch}. ` +
      'It comes as an optional dependency: install without --omit=optional, on the platform ' +
      "where the program runs; from files, install the platform's package too. A bundle that " +
      "runs without node_modules needs kimberlite.node from the platform's package beside it. " +
      `Tried:\n  ${tried.join('\n  ')}`,
  );
}

function checkVersion(name: string, addon: Addon): void {
  const version = addon.version();
  if (version !== VERSION || addon.abiVersion() !== ABI_VERSION) {
    throw new VersionMismatchError(
      `@kimberlite/client is version ${VERSION}, but its addon ${name} is version ${version}; ` +
        'install the same version of both',
    );
  }
}

/**
 * Each addon file has its own engine, which would not see the in-memory databases of another, and
 * could not open its directories. Copies of one version therefore share the first addon.
 */
function loadOnce(): Addon {
  const shared = globalThis as Record<symbol, Addon | undefined>;
  const key = Symbol.for(`kimberlite.addon ${VERSION} ${process.env[OVERRIDE] ?? ''}`);
  return (shared[key] ??= load());
}

/** The addon, which is loaded with the package. @internal */
export const addon = loadOnce();

/** Rejects a runtime that cannot load the addon, before anything needs Node. @internal */

const host = globalThis as {
  process?: { versions?: { node?: string } };
  navigator?: { userAgent?: string };
};
// Cloudflare's workers can report a version of Node, but load no addons.
const isWorker = host.navigator?.userAgent === 'Cloudflare-Workers';

if (isWorker || host.process?.versions?.node === undefined) {
  const cause =
    isWorker || 'EdgeRuntime' in host
      ? "an edge runtime. In Next.js, use `runtime = 'nodejs'`, and proxy.ts for middleware"
      : "a browser. In Next.js, a 'use client' file must not import it: call it from a server " +
        'component, a route handler or a server action';
  throw new Error(
    `@kimberlite/client needs Node or Bun, but was bundled for ${cause}. ` +
      'To connect to a server from this runtime, use @kimberlite/wasm.',
  );
}

export {};

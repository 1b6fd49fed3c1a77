/** The quickstart's Next.js application, with both bundlers and in each way of running it. */

import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, until } from '../../test/harness.mjs';
import { withServer } from '../server.mjs';
import { PROJECT, Program, node, source } from './host.mjs';

const NEXT = 'node_modules/next/dist/bin/next';
const FIXTURES = source('sdks/typescript/test/hosts/project');

const scratch = (): string => fs.mkdtempSync(join(tmpdir(), 'kimberlite-'));

function remove(...paths: string[]): void {
  for (const path of paths) {
    fs.rmSync(path, { recursive: true, force: true });
  }
}

function resetApplication(): void {
  remove(...['.next', 'app', 'next.config.mjs'].map((name) => join(PROJECT, name)));
  fs.cpSync(source('examples/typescript/nextjs'), PROJECT, { recursive: true });
  for (const name of ['app', 'pages']) {
    fs.cpSync(join(FIXTURES, name), join(PROJECT, name), { recursive: true });
  }
}

async function freePort(): Promise<number> {
  const probe = createServer().listen(0, '127.0.0.1');
  await once(probe, 'listening');
  const { port } = probe.address() as AddressInfo;
  await once(probe.close(), 'close');
  return port;
}

interface Site extends AsyncDisposable {
  readonly url: string;
  readonly program: Program;
  text(path: string, request?: RequestInit): Promise<string>;
}

async function serve(words: string[], address: string, token = '', cwd = PROJECT): Promise<Site> {
  const PORT = String(await freePort());
  const settings = { KIMBERLITE_ADDRESS: address, KIMBERLITE_TOKEN: token };
  const flags = words[0] === NEXT ? ['--hostname', '127.0.0.1'] : [];
  const variables = { ...settings, PORT, HOSTNAME: '127.0.0.1' };
  const program = new Program(process.execPath, [...words, ...flags], variables, cwd);
  await program.prints(/Ready in/);
  const url = `http://127.0.0.1:${PORT}`;
  return {
    url,
    program,
    async text(path, request) {
      const response = await fetch(url + path, request);
      assert.equal(response.status, 200, program.output);
      return response.text();
    },
    [Symbol.asyncDispose]: () => program[Symbol.asyncDispose](),
  };
}

/** Uses a server component, a server action, a route handler and the Pages Router. */
async function visit(site: Site): Promise<void> {
  const page = await site.text('/');
  const visits = Number(/<p>(\d+) visits/.exec(page)?.[1]);
  const body = new FormData();
  body.set(/name="(\$ACTION_ID_\w+)"/.exec(page)?.[1] ?? '', '');
  const request = { method: 'POST', body, headers: { origin: site.url } };
  assert.match(await site.text('/', request), new RegExp(`<p>${visits + 1} visits`));
  assert.equal(await site.text('/api', { method: 'POST' }), '{"isMismatch":true}');
  assert.match(await site.text('/legacy'), new RegExp(`<p>${visits + 2} visits`));
}

/** SIGTERM lets a pending request finish, and then closes the embedded database. */
async function visitAndStop(words: string[], cwd = PROJECT): Promise<void> {
  const data = scratch();
  await using site = await serve(words, `embedded:${data}`, '', cwd);
  await visit(site);
  const pending = await fetch(`${site.url}/api`);
  const [text] = await Promise.all([pending.text(), site[Symbol.asyncDispose]()]);
  assert.equal(text, 'waiting, finished');
  // A database this small writes its checkpoint only when it closes.
  assert.ok(fs.readdirSync(data).some((name) => name.startsWith('state-')));
  remove(data);
}

for (const bundler of ['--turbopack', '--webpack']) {
  withServer(`next dev ${bundler} keeps its client across edits`, async (options) => {
    resetApplication();
    {
      await using site = await serve(
        [NEXT, 'dev', bundler],
        options.addresses.join(),
        options.authToken,
      );
      await visit(site);
    }
    // Only the client that has opened an unnamed database can see its events.
    await using site = await serve([NEXT, 'dev', bundler], 'memory:');
    await site.text('/');
    const library = join(PROJECT, 'lib/kimberlite.ts');
    const page = join(PROJECT, 'app/page.tsx');
    const edited = fs.readFileSync(page, 'utf8').replace(/await client.createStream.*/, '');
    fs.appendFileSync(library, "console.log('reloaded');\n");
    fs.writeFileSync(page, edited.replace('Check in', 'Edited'));
    await until(async () => (await site.text('/')).includes('Edited'));
    await site.program.prints(/reloaded/);
  });

  test(`next dev ${bundler} shares an embedded database, and names a wrong runtime`, async () => {
    resetApplication();
    fs.cpSync(join(FIXTURES, 'mistakes'), join(PROJECT, 'app'), { recursive: true });
    const [data, profile] = [scratch(), scratch()];
    {
      await using site = await serve([NEXT, 'dev', bundler], `embedded:${data}`);
      await visit(site);
      await site.text('/browser');
      const flags = ['--headless', '--no-sandbox', '--enable-logging=stderr', '--no-first-run'];
      flags.push('--disable-background-networking', '--disable-component-update');
      flags.push(`--user-data-dir=${profile}`, `${site.url}/browser`);
      await using browser = new Program(process.env['KIMBERLITE_CHROMIUM'] ?? '', flags);
      await browser.prints(/bundled for a browser.*'use client'/);
      assert.equal((await fetch(`${site.url}/edge`)).status, 500);
      await site.program.prints(/bundled for an edge runtime/);
    }
    remove(data, profile);
  });

  withServer(`next build ${bundler} and next start`, async (options) => {
    resetApplication();
    await node([NEXT, 'build', bundler]);
    const served = fs.readdirSync(join(PROJECT, '.next/static'), { recursive: true });
    assert.doesNotMatch(served.join(), /kimberlite/);
    await visitAndStop([NEXT, 'start']);
    await using site = await serve([NEXT, 'start'], options.addresses.join(), options.authToken);
    await visit(site);
  });

  withServer(`next build ${bundler} for a standalone server`, async (options) => {
    resetApplication();
    // The Pages Router's copy would deploy the addon for the other bundles too.
    remove(join(PROJECT, 'pages'));
    fs.mkdirSync(join(PROJECT, 'app/legacy'));
    fs.writeFileSync(join(PROJECT, 'app/legacy/page.tsx'), "export { default } from '../page';\n");
    fs.writeFileSync(
      join(PROJECT, 'next.config.mjs'),
      "export default { output: 'standalone' };\n",
    );
    await node([NEXT, 'build', bundler]);
    const [deployed, hidden] = [scratch(), `${PROJECT}-hidden`];
    fs.cpSync(join(PROJECT, '.next/standalone'), deployed, {
      recursive: true,
      verbatimSymlinks: true,
    });
    // Bundles contain paths of the build, which a deployment does not have.
    fs.renameSync(PROJECT, hidden);
    try {
      await visitAndStop(['server.js'], deployed);
      const { addresses, authToken } = options;
      await using site = await serve(['server.js'], addresses.join(), authToken, deployed);
      await visit(site);
    } finally {
      fs.renameSync(hidden, PROJECT);
      remove(deployed);
    }
  });
}

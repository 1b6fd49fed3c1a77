/** A folder that is served as a web site, and Chromium to open its pages. */

import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { delimiter, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Browser, type Page, chromium } from 'playwright-core';

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.wasm': 'application/wasm',
};

/** The browser: what KIMBERLITE_CHROMIUM names, or the first of its usual names on the path. */
function browserPath(): string {
  const names = ['chromium', 'chromium-browser', 'google-chrome'];
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  const programs = folders.flatMap((folder) => names.map((name) => join(folder, name)));
  const found = process.env['KIMBERLITE_CHROMIUM'] ?? programs.find(existsSync);
  if (found === undefined) {
    throw new Error('the tests require Chromium: install it, or set KIMBERLITE_CHROMIUM');
  }
  return found;
}

export class Site implements AsyncDisposable {
  private constructor(
    private readonly origin: string,
    private readonly browser: Browser,
    private readonly close: () => void,
  ) {}

  /** Serves a folder, on loopback. Its root is an empty page. */
  static async open(folder: string): Promise<Site> {
    const server = createServer((request, response) => {
      const { pathname } = new URL(request.url ?? '/', 'http://localhost');
      const headers = { 'content-type': TYPES[extname(pathname)] ?? 'text/html' };
      readFile(join(folder, pathname)).then(
        (file) => response.writeHead(200, headers).end(file),
        () => response.writeHead(pathname === '/' ? 200 : 404, headers).end(),
      );
    });
    await new Promise<void>((ready) => server.listen(0, '127.0.0.1', ready));
    const browser = await chromium.launch({
      executablePath: browserPath(),
      // The tests use self-signed certificates.
      args: ['--no-sandbox', '--ignore-certificate-errors'],
      // Chromium would create its certificate database in the user's home directory.
      env: { ...process.env, XDG_DATA_HOME: fileURLToPath(new URL('browser', import.meta.url)) },
    });
    const { port } = server.address() as AddressInfo;
    return new Site(`http://127.0.0.1:${port}`, browser, () => {
      server.close();
    });
  }

  /** Opens a page, and prints its errors. */
  async page(path: string): Promise<Page> {
    const page = await this.browser.newPage();
    // One step may wait for a hundred appends, each for a busy disk.
    page.setDefaultTimeout(180_000);
    page.on('pageerror', (error) => {
      console.error(`${path}: ${String(error)}`);
    });
    await page.goto(`${this.origin}/${path}`);
    return page;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.browser.close();
    this.close();
  }
}

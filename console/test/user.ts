/** A person who uses the console in Chromium. */

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { after } from 'node:test';
import { fileURLToPath } from 'node:url';
import { type Browser, type Page, chromium } from 'playwright-core';
import type { Server } from './servers.js';

let browser: Browser | undefined;
after(() => browser?.close());

function launch(): Promise<Browser> {
  const names = ['chromium', 'chromium-browser', 'google-chrome'];
  const directories = (process.env['PATH'] ?? '').split(delimiter);
  const installed = directories.flatMap((path) => names.map((name) => join(path, name)));
  const found = process.env['KIMBERLITE_CHROMIUM'] ?? installed.find(existsSync);
  return chromium.launch({
    executablePath: found ?? assert.fail('install Chromium, or set KIMBERLITE_CHROMIUM'),
    args: ['--disable-gpu'],
    // Chromium would create its certificate database in the user's home directory.
    env: { ...process.env, XDG_DATA_HOME: fileURLToPath(new URL('browser', import.meta.url)) },
  });
}

/** Disposal fails if the page threw an error, violated its policy or stored anything. */
export class User implements AsyncDisposable {
  readonly #problems: string[] = [];
  readonly requests: URL[] = [];
  readonly sentFrames: string[] = [];
  receivedBytes = 0;

  private constructor(readonly page: Page) {
    page.setDefaultTimeout(120_000);
    page.on('pageerror', (error) => this.#problems.push(String(error)));
    page.on('request', (request) => this.requests.push(new URL(request.url())));
    page.on('websocket', (socket) => {
      socket.on('framesent', ({ payload }) => this.sentFrames.push(String(payload)));
      socket.on('framereceived', ({ payload }) => (this.receivedBytes += payload.length));
    });
    page.on('console', (message) => {
      if (/Content Security Policy|Trusted/.test(message.text()))
        this.#problems.push(message.text());
    });
  }

  static async open(url: string): Promise<User> {
    browser ??= await launch();
    // The zone reveals times that are local instead of UTC.
    const options = { timezoneId: 'Asia/Tokyo', ignoreHTTPSErrors: true };
    const user = new User(
      await browser.newPage({ ...options, viewport: { width: 1280, height: 640 } }),
    );
    await user.page.goto(url);
    return user;
  }

  static async signIn({ url, token }: Pick<Server, 'url' | 'token'>, name = ''): Promise<User> {
    const user = await User.open(url);
    if (name) {
      await user.page.getByText('Record your name').press('Enter');
      await user.page.getByLabel('Your name').fill(name);
    }
    await user.enter('Token', token);
    await user.sees('Sign out');
    return user;
  }

  /** Activates buttons with the keyboard. */
  async press(...names: string[]): Promise<void> {
    for (const name of names) {
      await this.page
        .getByRole('button', { name, exact: true, disabled: false })
        .first()
        .press('Enter');
    }
  }

  /** Fills a field and submits its form. */
  async enter(label: string, text: string): Promise<void> {
    const field = this.page.getByLabel(label, { exact: true });
    await field.fill(text);
    await field.press('Enter');
  }

  /** Advances the page's clock without running its timers, as when a computer sleeps. */
  async skipTime(ms: number): Promise<void> {
    await this.page.evaluate((skipped) => {
      const now = Date.now.bind(Date);
      Date.now = () => now() + skipped;
    }, ms);
  }

  async findSubject(subject: string): Promise<void> {
    await this.press('Subjects');
    await this.enter('Subject', subject);
  }

  async typeSql(sql: string): Promise<void> {
    await this.page.getByLabel('SQL statement').press('ControlOrMeta+a');
    await this.page.keyboard.insertText(sql);
  }

  async query(sql: string): Promise<void> {
    await this.typeSql(sql);
    await this.page.keyboard.press('ControlOrMeta+Enter');
  }

  async sees(text: string | RegExp): Promise<void> {
    await this.page
      .getByText(text)
      .first()
      .waitFor()
      .catch(async () => {
        assert.fail(`expected ${String(text)} in:\n${await this.page.locator('body').innerText()}`);
      });
  }

  /** Waits until the request on the screen has a stage, and returns its steps. */
  async steps(stage: string): Promise<string[]> {
    const card = this.page.getByRole('region', { name: 'Request', exact: true });
    await card.getByRole('status').getByText(stage, { exact: true }).waitFor();
    return card
      .getByRole('listitem')
      .evaluateAll((steps) =>
        steps.map((step) => [...step.children].map((part) => part.textContent).join(' | ')),
      );
  }

  /** Confirms the open dialog's dry run, after checking its count. */
  async confirm(erased: string, name: string, text: string): Promise<void> {
    const dialog = this.page.getByRole('dialog');
    await dialog.getByText(`Dry run: ${erased} would be erased`).waitFor();
    assert(await dialog.locator('button.danger').isDisabled());
    await this.screenshot('decision');
    await this.enter(`Type the ${name} to confirm`, text);
    await dialog.waitFor({ state: 'detached' });
  }

  /** Waits until the focus is in a region, or on the region itself. */
  async hasFocusIn(region: string): Promise<void> {
    await this.page.locator(`section[aria-label="${region}"]:focus-within`).waitFor();
  }

  /** Returns the cells of a table once it has loaded. */
  async rows(label: string): Promise<string[][]> {
    const table = this.page.locator(`[aria-busy=false] > .table > table[aria-label="${label}"]`);
    return table.evaluate((element: HTMLTableElement) =>
      [...element.rows].slice(1).map((row) => [...row.cells].map((cell) => cell.innerText)),
    );
  }

  async download(button: string): Promise<string> {
    return (await this.downloadBytes(button)).toString();
  }

  async downloadBytes(button: string): Promise<Buffer> {
    const [file] = await Promise.all([this.page.waitForEvent('download'), this.press(button)]);
    assert.doesNotMatch(file.suggestedFilename(), /patient/);
    return readFileSync(await file.path());
  }

  /** Saves the screen in both color schemes if KIMBERLITE_SCREENSHOTS names a directory. */
  async screenshot(name: string): Promise<void> {
    const directory = process.env['KIMBERLITE_SCREENSHOTS'];
    if (!directory) return;
    for (const colorScheme of ['dark', 'light'] as const) {
      await this.page.emulateMedia({ colorScheme });
      const path = join(directory, `${name}-${colorScheme}.png`);
      await this.page.screenshot({ path, caret: 'initial' });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const stored = await this.page.evaluate(async () => [
      ...Object.keys(localStorage),
      ...Object.keys(sessionStorage),
      ...(await indexedDB.databases()),
      ...(await caches.keys()),
      ...[location.search, location.hash, document.cookie].filter(Boolean),
      ...(history.state === null || typeof history.state === 'number' ? [] : ['history']),
    ]);
    await this.page.close();
    const leaks = this.requests.filter((url) => /patient|kmb_|eyJ.*\.eyJ/.test(url.href));
    assert.deepEqual([...this.#problems, ...stored, ...leaks], []);
  }
}

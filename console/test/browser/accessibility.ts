/** The console without a mouse, and on a phone. */

import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test, until } from '../shared.js';
import { User } from '../user.js';

/** Returns the name of the focused control, and whether it has an outline. */
function focused({ page }: User): Promise<[string, boolean]> {
  return page.evaluate((): [string, boolean] => {
    const element = document.activeElement as HTMLInputElement;
    const label = element.shadowRoot ? 'Editor' : element.labels?.[0]?.firstChild?.textContent;
    const name = element.ariaLabel ?? label ?? element.textContent;
    // The calendar button inside a time field draws its own outline.
    const hasOutline = getComputedStyle(element).outlineStyle !== 'none';
    return [name, hasOutline || element.type === 'datetime-local'];
  });
}

/** Presses a key until a control has the focus. Every stop must be visible. */
async function tabTo(user: User, name: string, key = 'Tab'): Promise<void> {
  for (let stops = 0; stops < 150; stops += 1) {
    await user.page.keyboard.press(key);
    const [current, isVisible] = await focused(user);
    assert(isVisible, `${current} has no visible focus`);
    if (current === name) return;
  }
  assert.fail(`${key} does not reach ${name}`);
}

test('events, dialogs, pages and sorting work with the keyboard alone', async () => {
  await using server = new Server();
  await server.startDev('--demo');
  await using user = await User.signIn(server);
  const { keyboard } = user.page;
  const activate = async (name: string, key?: string): Promise<void> => {
    await tabTo(user, name, key);
    await keyboard.press('Enter');
  };
  const returnsTo = (name: string): Promise<unknown> =>
    until(async () => (await focused(user))[0] === name);
  await user.rows('Streams');
  await activate('patients');
  await user.rows('Events');
  await activate('View event 59 of patients');
  await user.sees('Download proof');
  assert.equal((await focused(user))[0], 'Close');
  await keyboard.press('Escape');
  await returnsTo('View event 59 of patients');
  await user.page.getByLabel('View event 10 of patients').focus();
  await activate('Next');
  await user.sees('Demo Patient 9');
  await keyboard.press('Enter');
  assert.deepEqual(await focused(user), ['Next', true]);
  await user.sees('Page 2');

  await activate('SQL', 'Shift+Tab');
  await user.sees('Inpatients now');
  await tabTo(user, 'Editor');
  await activate('Run');
  await user.rows('Result');
  await activate('name');
  await user.page.locator('th[aria-sort=ascending]').waitFor();
  assert.equal((await user.rows('Result'))[0]?.[0], 'invoices');
  await user.screenshot('keyboard');

  await activate('Health', 'Shift+Tab');
  await user.rows('Named readers');
  await activate('invoice-mailer');
  await user.rows('Parked events');
  await activate('Rewind…');
  await tabTo(user, 'Position');
  await keyboard.type('0\n');
  await returnsTo('Rewind…');
});

test('every screen fits a phone, and its controls are large enough to touch', async () => {
  await using server = new Server();
  await server.startDev('--demo');
  await using user = await User.open(server.url);
  const { page } = user;
  await page.setViewportSize({ width: 360, height: 740 });
  const check = async (name: string, text: string): Promise<void> => {
    await user.sees(text);
    await page.getByText('Loading…').first().waitFor({ state: 'detached' });
    await user.screenshot(`phone-${name}`);
    const problems = await page.evaluate(() => {
      const wide = [document.documentElement, ...document.querySelectorAll('dialog')]
        .filter((element) => element.scrollWidth > element.clientWidth)
        .map((element) => `${element.tagName} is ${element.scrollWidth} wide`);
      const small = [...document.querySelectorAll('button, input, select, summary')]
        .filter((control) => control.checkVisibility())
        .filter((control) => {
          const { width, height } = control.getBoundingClientRect();
          return Math.min(width, height) < 44;
        });
      return [...wide, ...small.map((control) => control.outerHTML)];
    });
    assert.deepEqual(problems, [], name);
  };
  await check('sign-in', 'Sign in with token');
  await user.enter('Token', server.token);
  await check('streams', 'observations');
  await user.press('visits');
  await check('events', 'visit.closed');
  await user.press('View event 100 of visits');
  await check('event', 'Download proof');
  await user.press('Close', 'Subjects');
  await check('subjects', 'Whose events');
  await user.enter('Subject', 'patient/3');
  await check('timeline', 'visit.closed');
  await user.press('Who saw it');
  await check('access', 'second opinion');
  await user.press('Access request');
  await check('request', 'manifest');
  await user.press('Legal holds');
  await check('holds', 'case-101');
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await check('erasure', 'keeps 7 events');
  await user.press('SQL', 'Columns of stays', 'Inpatients 60 days ago');
  await check('sql', 'rows as of');
  await user.press('Admissions by month');
  await page.locator('.chart').scrollIntoViewIfNeeded();
  await check('chart', 'Labels');
  await user.query('SELECT reason FROM visits WHERE subject = :who');
  await user.enter(':who', 'patient/3');
  await check('hint', 'is a JSON field');
  await user.press('Health', 'invoice-mailer');
  await check('health', 'UnknownAddress');
});

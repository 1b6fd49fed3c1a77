/** How sessions end, and what the console does for tokens with few rights. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { Server } from '../servers.js';
import { test } from '../shared.js';
import { User } from '../user.js';

const MINUTE_MS = 60_000;

async function fill(server: Server) {
  await server.start();
  const client = await server.connect();
  for (const name of ['visits', 'inbox']) {
    const stream = await client.createStream(name, DataClass.PHI);
    await client.append(stream, [{ subject: 'patient/7', data: 'asthma' }]);
  }
  return client;
}

/** Each cause of an ending, with its message. The clerk's section is the last in the file. */
const CAUSES: Record<string, [RegExp, (server: Server, user: User) => unknown]> = {
  expiry: [
    /expired or was revoked/,
    (server) =>
      server.reload((toml) => `${toml}\nexpires = ${new Date(Date.now() + 3000).toISOString()}`),
  ],
  revocation: [
    /expired or was revoked/,
    (server) => server.reload((toml) => toml.slice(0, toml.lastIndexOf('[[token]]'))),
  ],
  'narrower grants': [
    /permissions have changed/,
    async (server, user) => {
      await server.reload((toml) => `${toml}\ngrants = ["read:inbox"]`);
      await user.skipTime(MINUTE_MS / 2);
    },
  ],
  'an unreachable server': [
    /could not confirm/,
    async (_, user) => {
      await user.page.route(/\/session\?/, (route) => route.abort(), { times: 1 });
      await user.skipTime(MINUTE_MS);
    },
  ],
  idleness: [
    /inactivity/,
    async (_, user) => {
      for (const button of ['Close', 'View event 0 of visits']) {
        await user.skipTime(4 * MINUTE_MS);
        await user.press(button);
      }
      await user.skipTime(5 * MINUTE_MS);
      await user.page.mouse.move(5, 5);
    },
  ],
};

for (const [name, [message, cause]] of Object.entries(CAUSES)) {
  test(`after ${name}, nothing of the session remains`, async () => {
    await using server = new Server();
    server.configure(`console = { enabled = true, idle_timeout_ms = ${5 * MINUTE_MS} }`);
    const token = server.addToken('clerk', 'reader', '1');
    await fill(server);
    await using user = await User.signIn({ url: server.url, token });
    await user.press('SQL');
    await user.typeSql("SELECT 'asthma'");
    await user.findSubject('patient/7');
    await user.press('View event 0 of visits');
    await user.sees('Download data');
    await cause(server, user);
    await user.sees('Sign in with token');
    await user.sees(message);
    await user.screenshot('signed-out');
    assert.doesNotMatch(await user.page.content(), /asthma|patient/);
    await user.enter('Token', server.token);
    await user.press('SQL');
    await user.sees('next_offset');
    await user.page.goBack();
    await user.sees('Search by name');
  });
}

test('only what a token may use is shown, and none of it is refused', async () => {
  await using server = new Server();
  server.configure('console.enabled = true');
  const add = (name: string, role: string, ...more: string[]): string =>
    server.addToken(name, role, '1', ...more);
  const audit = ['Who saw it', 'Legal holds'];
  // Each token, the streams that it can open, and its views of a subject.
  const tokens: [string, string[], string[]][] = [
    [add('a', 'writer', '--grant=read:visits', '--grant=append:inbox'), ['visits'], ['Timeline']],
    [add('b', 'auditor'), [], audit],
    [add('c', 'auditor', '--grant=read:_audit', '--grant=read:inbox'), [], audit],
    [add('d', 'admin', '--grant=read:inbox'), ['inbox'], ['Timeline']],
    [
      add('e', 'admin'),
      ['inbox', 'visits'],
      ['Timeline', 'Who saw it', 'Access request', 'Legal holds'],
    ],
  ];
  const unusable = {
    'requires your name': add('f', 'reader', '--require-actor'),
    'no read grant': add('g', 'writer', '--grant=append:inbox'),
  };
  const client = await fill(server);
  await client.placeHold('case-1', { subject: 'patient/7' });
  await using user = await User.open(server.url);
  for (const [message, token] of Object.entries(unusable)) {
    await user.enter('Token', token);
    await user.sees(message);
  }
  const visit = async (...buttons: string[]): Promise<void> => {
    for (const button of buttons) {
      await user.press(button);
      await user.page.getByText('Loading…').first().waitFor({ state: 'detached' });
      assert.deepEqual(await user.page.getByRole('alert').allInnerTexts(), []);
      assert.equal(await user.page.getByRole('button', { name: /Release|Preview/ }).count(), 0);
    }
  };
  const texts = (selector: string): Promise<string[]> =>
    user.page.locator(selector).allInnerTexts();
  for (const [token, streams, views] of tokens) {
    await user.enter('Token', token);
    await user.rows('Streams');
    assert.deepEqual(await texts('td button'), streams);
    if (streams[0]) await visit(streams[0], 'Live tail');
    await user.press('SQL');
    await user.sees('System tables');
    assert.deepEqual(await texts('ul[aria-label=Streams] .link'), streams);
    for (const table of await texts('.catalog .link')) {
      await user.press(`Columns of ${table}`);
      await user.page.locator('.catalog li li').first().waitFor();
    }
    await user.findSubject('patient/7');
    assert.deepEqual(await texts('.tabs button'), views);
    await visit(...views, 'Health', 'Verify streams');
    await user.sees('The hash chains are intact');
    await user.press('Sign out');
  }
  await user.sees('Sign in with token');
  const refused = await client.query("SELECT detail FROM _audit WHERE event = 'access_refused'");
  assert.deepEqual(refused.tuples, []);
});

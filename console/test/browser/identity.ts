/** Single sign-on with a real provider, and what users with and without rights can do. */

import { Client, DataClass, StreamNotFoundError, verifyProof } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { startProvider, test, until } from '../shared.js';
import { Server } from '../servers.js';
import { User } from '../user.js';

const DENIED = 'You do not have permission to do this.';
const ACCOUNTS = {
  officer: { groups: ['privacy'] },
  analyst: { groups: ['analysts'] },
  visitor: { groups: [] },
};

const config = (issuer: string): string => `
  [console]
  enabled = true
  client_id = "console"
  [removal]
  enabled = true
  [signing]
  key_file = "sign.key"
  [oidc]
  issuer = "${issuer}"
  audience = "urn:kimberlite"
  leeway_ms = 0
  [[oidc.rule]]
  claims = { groups = "privacy" }
  role = "admin"
  tenants = [1]
  allow_removal = true
  [[oidc.rule]]
  claims = { groups = "analysts" }
  role = "reader"
  tenants = [1]
  grants = ["read@NonPHI:*"]`;

async function openClinic() {
  const provider = await startProvider({ accounts: ACCOUNTS, ttl: 600 });
  const server = new Server();
  const publicKey = server.run('kimberlite', 'key', 'new', '--signing', 'test/db', 'sign.key');
  server.configure(config(provider.issuer));
  await server.start();
  provider.setRedirectUris([server.url]);
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  await client.actingFor('nurse-1').append(visits, [
    { subject: 'patient/7', data: 'fracture' },
    { subject: 'patient/9', data: 'migraine' },
    { subject: 'patient/7', data: new Uint8Array([0xff, 0]) },
  ]);
  await client
    .actingFor('doctor-1', { purpose: 'treatment' })
    .read(visits, { subjects: ['patient/7'] });
  await client.actingFor('doctor-2').read(visits, { subjects: ['patient/9'] });
  const wards = await client.createStream('wards', DataClass.NonPHI);
  return {
    server,
    client,
    publicKey,
    visits,
    wards,
    issuer: provider.issuer,
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      provider.close();
    },
  };
}

async function signIn(server: Server, account: keyof typeof ACCOUNTS): Promise<User> {
  const user = await User.open(server.url);
  await user.sees('single sign-on');
  await user.page.getByText('Record your name').press('Enter');
  await user.page.getByLabel('Purpose').fill('complaint 41');
  if (account === 'officer') await user.screenshot('sign-in');
  await user.press('Continue with single sign-on');
  await user.page.locator('[name=login]').fill(account);
  await user.page.locator('[name=password]').fill('any');
  await user.page.keyboard.press('Enter');
  return user;
}

async function subjects(client: Client): Promise<unknown[]> {
  return (await client.query('SELECT subject FROM visits ORDER BY id')).tuples.flat();
}

test('a privacy officer signs in, sees who read a record, proves it and erases it', async () => {
  await using clinic = await openClinic();
  const { server, client, publicKey } = clinic;
  await using user = await signIn(server, 'officer');
  await user.findSubject('patient/7');
  const timeline = (await user.rows('Timeline')).map((row) => row.slice(3, 5));
  assert.deepEqual(
    timeline,
    ["x'ff00'", 'fracture'].map((data) => ['clinic-app\nfor nurse-1', data]),
  );

  await user.press('Who saw it');
  assert.deepEqual(
    (await user.rows('Accesses')).map((row) => row.slice(1).join()),
    [
      'oidc:officer,officer,complaint 41,query of this subject,visits,2,possible',
      'clinic-app,doctor-1,treatment,read of this subject,visits,2,certain',
    ],
  );
  const exported = await user.download('Export events');
  assert.match(
    exported,
    /^{"stream":"visits","offset":0,"position":\d+,.*"nurse-1".*"data":"fracture"}\n.*"data_base64":"\/wA="}\n$/,
  );

  await user.press('Timeline', 'View event 0 of visits');
  const proof = await user.download('Download proof');
  const [origin = ''] = (await client.signedCheckpoint()).split('\n');
  assert.equal(verifyProof(proof, publicKey, origin).data.toString(), 'fracture');
  await user.page.keyboard.press('Escape');
  const others = await client.query("SELECT acting_for FROM _access WHERE subject = 'patient/9'");
  assert.deepEqual(others.tuples, [['doctor-2']]);

  await user.press('Erasure');
  await user.enter('Reference', 'ticket-1');
  await user.sees('2 events would be erased');
  const report = await user.download('Download access report');
  assert.match(report, /"certain","clinic-app","doctor-1","treatment"/);
  assert.match(report, /"certain","oidc:officer","officer","complaint 41","read",1,"visits",2,/);
  await user.enter('Type the subject to confirm', 'patient/9');
  assert(await user.page.getByText('Erase permanently').isDisabled());
  assert.deepEqual(await subjects(client), ['patient/7', 'patient/9', 'patient/7']);
  await user.screenshot('dry-run');
  await user.enter('Type the subject to confirm', 'patient/7');
  await user.sees('Receipt for ticket-1: 2 events erased');
  assert.deepEqual(await subjects(client), [null, 'patient/9', null]);
  assert.match(await user.download('Download receipt'), /"reference": "ticket-1",\s+"erased": 2,/);
  const receipt = verifyProof(await user.download('Download signed proof'), publicKey, origin);
  assert.match(receipt.data.toString(), /erasure_completed.*oidc:officer/);
  await user.screenshot('receipt');
  await user.press('Compact now');
  await user.steps('Complete');
  await user.press('Timeline');
  await user.sees('no events with exactly this subject');
  await user.press('Streams', 'visits');
  assert.deepEqual(
    (await user.rows('Events')).map((row) => row[2]),
    ['Erased', '', 'Erased'],
  );

  assert(user.requests.some((url) => url.searchParams.get('code_challenge_method') === 'S256'));
  const origins = new Set(user.requests.map((url) => url.origin));
  assert.deepEqual(origins, new Set([new URL(server.url).origin, clinic.issuer]));
  await user.press('Sign out');
  await user.sees('Sign in with token');
  await user.press('Use another account');
  await user.page.locator('[name=login]').waitFor();
});

test('a user without rights can neither see, export, prove, hold nor erase a patient', async () => {
  await using clinic = await openClinic();
  await using user = await signIn(clinic.server, 'analyst');
  assert.deepEqual(
    (await user.rows('Streams')).map(([name]) => name),
    ['wards'],
  );
  await user.findSubject('patient/7');
  await user.sees('no events with exactly this subject');
  assert.equal(await user.page.getByRole('button', { name: /View event|proof/ }).count(), 0);
  await user.press('Export events');
  await user.sees('no events that you can export');
  await user.press('SQL');
  await user.query('SELECT text FROM visits');
  assert.match(await user.page.getByRole('alert').innerText(), /visits/);
  await user.press('Health');
  await user.sees('no named readers');
  await user.page.getByText('Loading…').waitFor({ state: 'detached' });
  assert.equal(await user.page.locator('.tiles').count(), 0);

  const { client } = clinic;
  await client.append(clinic.wards, ['north']);
  const [origin = ''] = (await client.signedCheckpoint()).split('\n');
  await user.press('Streams', 'wards', 'View event 0 of wards');
  const allowed = verifyProof(await user.download('Download proof'), clinic.publicKey, origin);
  assert.equal(allowed.data.toString(), 'north');
  // The page offers no proof of a hidden event, so request one with the token that it sent.
  const authToken = /eyJ[\w-]+\.[\w-]+\.[\w-]+/.exec(user.sentFrames.join())?.[0] ?? assert.fail();
  await using analyst = await Client.connect({
    addresses: [clinic.server.address],
    tenantId: 1,
    authToken,
  });
  await client.prove(clinic.visits, 0);
  await assert.rejects(analyst.prove(clinic.visits, 0), StreamNotFoundError);

  const refused = await client.query(`SELECT DISTINCT operation FROM _audit
    WHERE event = 'access_refused' AND principal = 'oidc:analyst' AND operation != 'query'`);
  assert.deepEqual(refused.tuples.flat(), ['prove']);
  assert.deepEqual(await subjects(client), ['patient/7', 'patient/9', 'patient/7']);
  assert.equal((await client.query('SELECT * FROM _holds')).length, 0);

  await using visitor = await signIn(clinic.server, 'visitor');
  await visitor.sees(DENIED);
  await visitor.page.goto(`${clinic.server.url}?code=old&state=old`);
  await visitor.sees('did not start in this tab');
});

test('the live tail continues while the access token is renewed', async () => {
  await using clinic = await openClinic();
  await using user = await signIn(clinic.server, 'analyst');
  await user.press('wards', 'Live tail');
  await user.sees(/^Live$/);
  const renewal = user.page.waitForResponse((response) => response.request().method() === 'POST');
  await user.skipTime(300_000);
  const { access_token } = (await (await renewal).json()) as { access_token: string };
  await until(() => user.sentFrames.some((frame) => frame.includes(access_token)));
  await clinic.client.append(clinic.wards, ['after the renewal']);
  await user.sees('after the renewal');
});

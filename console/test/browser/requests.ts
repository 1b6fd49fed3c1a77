/** A person with two subjects asks for their data, and then to be erased. */

import { DataClass } from '@kimberlite/wasm';
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Server } from '../servers.js';
import { test } from '../shared.js';
import { User } from '../user.js';

/** Extracts an archive through its central directory, and checks each file's checksum. */
function extract(archive: Buffer, directory: string): void {
  mkdirSync(directory);
  let entry = archive.readUInt32LE(archive.length - 6);
  for (let left = archive.readUInt16LE(archive.length - 12); left > 0; left -= 1) {
    const nameBytes = archive.readUInt16LE(entry + 28);
    const start = archive.readUInt32LE(entry + 42) + 30 + nameBytes;
    const bytes = archive.subarray(start, start + archive.readUInt32LE(entry + 24));
    // The trailer of gzip has the same checksum.
    assert.deepEqual(archive.subarray(entry + 16, entry + 20), gzipSync(bytes).subarray(-8, -4));
    writeFileSync(
      join(directory, archive.toString('utf8', entry + 46, entry + 46 + nameBytes)),
      bytes,
    );
    entry += 46 + nameBytes;
  }
}

test('two subjects are exported as by the CLI, held, erased and attested together', async () => {
  await using server = new Server();
  const key = server.run('kimberlite', 'key', 'new', '--signing', 'test/db', 'sign.key').trim();
  server.configure('console.enabled = true\nremoval.enabled = true\nsigning.key_file = "sign.key"');
  server.token = server.addToken('officer', 'admin', '1', '--allow-removal');
  await server.start();
  const client = await server.connect();
  const visits = await client.createStream('visits', DataClass.PHI);
  const values = ['{"n": 1.10, "n": 12345678901234567890}', '{a:1}', '\u0000\u007f\u2028"é', ''];
  await client.append(visits, [
    ...values.map((data) => ({ subject: 'patient/7', data })),
    { subject: 'lab/7', data: new Uint8Array([0xff, 0]) },
    { subject: 'patient/9', data: 'migraine' },
    { data: 'a letter without a subject' },
  ]);
  server.run('kimberlite', 'follow', '--reader=warehouse', '--limit=6');
  const [origin = ''] = (await client.signedCheckpoint()).split('\n');
  const verify = (what: string): string =>
    server.run('kimberlite', 'verify', what, '--public-key', key, '--origin', origin);

  await using user = await User.signIn(server);
  await user.findSubject('patient/7');
  await user.enter('Another subject of this person', 'lab/7');
  await user.press('Access request');
  await user.page.getByLabel('Reference').fill('ticket-1');
  extract(await user.downloadBytes('Download request'), join(server.directory, 'console'));
  await user.sees(/Saved 5 events and \d access records/);
  await user.screenshot('request');
  assert.match(verify('--manifest=console'), /^ok .*ticket-1.*officer.*patient\/7.*lab\/7/s);
  const subjects = ['--subject=patient/7', '--subject=lab/7'];
  server.run('kimberlite', 'subject-request', ...subjects, '--reference=r', '--output=cli');
  const read = (path: string): string => readFileSync(join(server.directory, path), 'utf8');
  assert.equal(read('console/events.json'), read('cli/events.json'));
  const fields = (path: string): string[] => Object.keys(JSON.parse(read(path)) as object).sort();
  assert.deepEqual(fields('console/manifest.json'), fields('cli/manifest.json'));

  await user.press('Legal holds');
  await user.enter('Hold name', 'case-1');
  await user.sees('lab/7 in all streams');
  server.run('kimberlite', 'holds', 'release', 'case-1/1', 'case-1/2');
  await user.press('Erasure');
  await user.enter('Reference', 'ticket-2');
  await user.sees('5 events would be erased');
  await user.sees('The reader warehouse takes no removal notices');
  await user.screenshot('two-subjects');
  await user.enter('Type the subjects to confirm', 'patient/7, lab/7');
  await user.sees('Receipt for ticket-2: 5 events erased');
  assert.match(await user.download('Download receipt'), /"unnotified": \[\s+"warehouse"/);
  await user.steps('Removing');
  assert.equal(await user.page.getByText('Download signed statement').count(), 0);
  await user.press('Compact now');
  await user.steps('Complete');
  await user.press('Health', 'ticket-2');
  await user.sees('No erasure request is open');
  writeFileSync(
    join(server.directory, 'statement'),
    await user.download('Download signed statement'),
  );
  await user.sees('The statement counts 1 event without a subject');
  await user.page.getByRole('alert').scrollIntoViewIfNeeded();
  await user.screenshot('statement');
  assert.match(verify('--proof=statement'), /"erased":5,"event":"erasure_attested".*"warehouse"/);
});

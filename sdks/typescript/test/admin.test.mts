/** The options of administrative calls. The shared scenarios test what the calls do. */

import assert from 'node:assert/strict';
import './addon.mjs';
import {
  CancelledError,
  DataClass,
  type EraseSubjectOptions,
  type StreamId,
} from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test } from '../test/harness.mjs';

test('a mistaken option or an aborted signal changes nothing', async () => {
  const client = await testClient();
  const mistakes: object[] = [
    { streamId: 2 },
    { stream: undefined },
    { stream: -1 },
    { prefix: null },
    { dryRun: null },
    { dry_run: true },
    { keepForMs: NaN },
    { timeoutMs: 0 },
  ];
  for (const mistake of mistakes) {
    const name = new RegExp(Object.keys(mistake).join());
    await assert.rejects(client.setPolicy({ keepForMs: 1, ...mistake }), name);
  }
  await assert.rejects(client.placeHold('case', 'patient/9' as never), TypeError);
  // A bare string would otherwise erase the subjects that its characters name.
  for (const subjects of ['ab', undefined, ['a', null], [['a']]]) {
    await assert.rejects(client.eraseSubjects('request-1', subjects as never), TypeError);
  }
  const signal = AbortSignal.abort();
  await assert.rejects(client.setPolicy({ keepForMs: 1, signal }), CancelledError);
  const rules = await client.query('SELECT 1 FROM _policies UNION SELECT 1 FROM _holds');
  assert.deepEqual([...rules], []);
  await client.disconnect();
});

test('options hold an id by default, and a name on request', async () => {
  const client = await testClient();
  const stream = await client.createStream('visits', DataClass.NonPHI);
  const byId: EraseSubjectOptions = { stream, dryRun: true };
  const byName: EraseSubjectOptions<string> = { stream: 'visits', dryRun: true };
  const readBack: StreamId | undefined = byId.stream;
  assert.equal(readBack, stream);
  await client.transact([{ streamId: 'visits', events: [{ data: 'a', subject: 'p7' }] }]);
  for (const options of [byId, byName]) {
    assert.equal((await client.eraseSubject('request-1', 'p7', options)).erased, 1);
  }
  await client.disconnect();
});

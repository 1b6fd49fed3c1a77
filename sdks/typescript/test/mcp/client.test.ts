/** Tests `kimberlite mcp` with the official MCP client. KIMBERLITE_CLI is the program. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test, type TestContext } from 'node:test';
import { Client, type VersionNegotiationMode } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';

const CLI = process.env.KIMBERLITE_CLI ?? 'kimberlite';
const ENDLESS = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)';

async function start(t: TestContext, mode: VersionNegotiationMode): Promise<Client> {
  const directory = mkdtempSync(join(tmpdir(), 'kimberlite-mcp-'));
  const address = `--address=embedded:${directory}`;
  execFileSync(CLI, ['append', 'visits', 'flu', '--create=phi', '--subject=p7', address]);
  execFileSync(CLI, ['views', 'create', 'numbered', 'SELECT id FROM visits', address]);
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode } });
  t.after(async () => {
    await client.close();
    rmSync(directory, { recursive: true });
  });
  const args = ['mcp', address, '--acting-for=dr-lee', '--allow-phi', '--purpose=care'];
  await client.connect(new StdioClientTransport({ command: CLI, args, stderr: 'ignore' }));
  return client;
}

async function rows(client: Client, name: string, input: object = {}): Promise<unknown[][]> {
  const { content, isError } = await client.callTool({ name, arguments: { ...input } });
  assert.ok(content[0]?.type === 'text');
  assert.ok(!isError, content[0].text);
  return (JSON.parse(content[0].text) as { rows: unknown[][] }).rows;
}

for (const [mode, version] of [
  ['legacy', '2025-11-25'],
  ['auto', '2026-07-28'],
] as const) {
  await test(`every tool works in protocol version ${version}`, async (t) => {
    const client = await start(t, mode);
    assert.equal(client.getNegotiatedProtocolVersion(), version);
    assert.equal(client.getServerVersion()?.name, 'kimberlite');
    const { tools } = await client.listTools();
    assert.deepEqual(
      tools.map((tool) => tool.annotations?.readOnlyHint),
      [true, true, true, true, true],
    );
    assert.deepEqual((await rows(client, 'list_streams'))[0]?.slice(0, 3), ['visits', 'PHI', 1]);
    assert.deepEqual(await rows(client, 'list_views'), [['numbered', [['id', 'integer']]]]);
    const subject = { subject: 'p7' };
    assert.equal((await rows(client, 'subject_timeline', subject))[0]?.at(-1), 'flu');
    const report = await rows(client, 'subject_access_report', subject);
    assert.deepEqual(report[0]?.slice(4, 6), ['dr-lee', 'AI assistant: care']);
    const exact = { sql: "SELECT ? + 1, x'ff'", params: [{ int64: '9007199254740992' }] };
    assert.deepEqual(await rows(client, 'query', exact), [
      [{ int64: '9007199254740993' }, { base64: '/w==' }],
    ]);

    await assert.rejects(rows(client, 'query', { sql: 'SELECT * FROM x' }), /no such table/);
    await assert.rejects(rows(client, 'append'), /unknown tool/);
    const endless = { name: 'query', arguments: { sql: `${ENDLESS} SELECT max(i) FROM n` } };
    await assert.rejects(client.callTool(endless, { timeout: 100 }), /timed out/);
    assert.deepEqual(await rows(client, 'query', { sql: 'SELECT 1' }), [[1]]);
  });
}

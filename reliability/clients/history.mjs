/**
 * Appends to and reads one stream on request, through the TypeScript SDK;
 * reliability/src/callers.rs describes the lines.
 *
 *     node history.mjs ADDRESS TOKEN STREAM TIMEOUT_MS
 */

import { createInterface } from 'node:readline';

import { Client, KimberliteError } from '../../sdks/typescript/dist/index.mjs';

const [address, authToken, streamId, timeoutMs] = process.argv.slice(2);
const stream = Number(streamId);
const client = await Client.connect({
  addresses: [address],
  tenantId: 1,
  authToken,
  keepaliveMs: 1000,
  timeoutMs: Number(timeoutMs),
});

// The events read so far: their number, and an FNV-1a hash over them.
let length = 0;
let digest = 0xcbf29ce484222325n;

async function call(line) {
  if (line !== 'read') {
    const event = Buffer.alloc(8);
    event.writeBigUInt64LE(BigInt(line));
    return `offset ${await client.append(stream, [event])}`;
  }
  const page = await client.readPage(stream, { fromOffset: length, maxEvents: 100_000 });
  for (const byte of page.data) {
    digest = BigInt.asUintN(64, (digest ^ BigInt(byte)) * 0x100000001b3n);
  }
  length += page.lengths.length;
  return `read ${length} ${digest}`;
}

function failed(error) {
  if (!(error instanceof KimberliteError)) {
    throw error;
  }
  return `${error.appendKey ? 'unknown' : 'error'} ${error.code}`;
}

console.log('ready');
for await (const line of createInterface({ input: process.stdin })) {
  console.log(await call(line).catch(failed));
}
await client.disconnect();

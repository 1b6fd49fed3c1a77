/** Causes a warning under each setting of the log, and prints those that arrive. */

import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { Client, DataClass, LogLevel, setLogger } from '@kimberlite/client';

const lines: string[] = [];
process.on('warning', ({ name, message }) => lines.push(`${name} ${message}`));

async function warnAbout(name: string, expectedLines: number): Promise<void> {
  await using client = await Client.connect({ addresses: ['memory:'], tenantId: 1 });
  await client.append(await client.createStream('s', DataClass.PHI), ['{}']);
  const stop = new AbortController();
  const fail = (): never => {
    throw new RangeError('the library logs a failed handler with the name of its group');
  };
  const onError = (): void => {
    stop.abort();
  };
  await client.consume(name, fail, { signal: stop.signal, onError });
  while (lines.length < expectedLines) {
    await sleep(10);
  }
}

await warnAbout('DEFAULT', 1);
setLogger(null);
await warnAbout('SILENCED', 1);

const keep = (line: string): number => lines.push(`logger ${line}`);
setLogger({ error: keep, warn: keep, info: keep, debug: keep }, LogLevel.Warn);
// A worker that connects must not take the log away.
const workerData = { address: 'memory:', appends: 1 };
const worker = new Worker(new URL('worker.mjs', import.meta.url), { workerData });
await once(worker, 'message');
await worker.terminate();
await warnAbout('CHOSEN', 2);
console.log(lines.join('\n'));

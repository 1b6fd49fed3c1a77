/**
 * A process or worker that ends in response to a server, with its client open.
 *
 *     node remote.mjs OPTIONS idle|exit|throw|recover|busy [function]
 */

import { parentPort } from 'node:worker_threads';

const [options = '', ending, wakeup] = process.argv.slice(2);
if (wakeup === 'function') {
  Object.defineProperty(process.versions, 'electron', { value: '0' });
}
const { Client, DataClass } = await import('@kimberlite/client');
const client = await Client.connect(JSON.parse(options) as Parameters<typeof Client.connect>[0]);
const stream = await client.createStream('remote', DataClass.NonPHI);
parentPort?.postMessage('connected');
while (ending === 'busy') {
  await Promise.all([client.read(stream), client.append(stream, ['x'])]);
}
const pending = client.append(stream, ['x']);
if (ending === 'exit') {
  process.exit(3);
}
if (ending === 'recover') {
  process.once('uncaughtException', () => undefined);
}
if (ending !== 'idle') {
  process.nextTick(() => {
    throw new Error('on purpose');
  });
}
await pending;
await client.read(stream);
process.exitCode = 7;

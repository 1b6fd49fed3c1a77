/**
 * Handling errors: check the class, retry if that is safe, settle an unknown outcome.
 *
 *     node troubleshooting.ts [ADDRESS [TOKEN CA_FILE]]
 */

import assert from 'node:assert/strict';
import {
  Client,
  DataClass,
  KimberliteError,
  LogLevel,
  type StreamId,
  StreamNotFoundError,
  TimeoutError,
  VERSION,
  setLogger,
} from '@kimberlite/client';
import { fromArguments } from './arguments.ts';

async function caught(client: Client): Promise<string> {
  let code = '';
  // cut-begin catch
  try {
    await client.streamInfo('vists');
  } catch (error) {
    if (!(error instanceof StreamNotFoundError)) {
      throw error;
    }
    code = error.code;
    console.log(error.code, error.number); // STREAM_NOT_FOUND 4: the same in every language
    console.log(error.detail); // which stream of which tenant
  }
  // cut-end
  return code;
}

// cut-begin retry
async function withRetries<T>(call: () => Promise<T>, attempts = 5): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof KimberliteError) || !error.retryable || attempt === attempts) {
        throw error;
      }
      const pause = Math.max(error.retryAfterMs, 50 * 2 ** attempt);
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }
}
// cut-end

async function settle(client: Client, visits: StreamId): Promise<number> {
  let offset: number;
  // cut-begin settle
  const events = ['{"patient": 7}'];
  try {
    offset = await client.append(visits, events, { timeoutMs: 1 });
  } catch (error) {
    if (!(error instanceof KimberliteError) || error.appendKey === undefined) {
      throw error; // nothing was sent
    }
    // The append was sent, but its outcome is unknown. With the key, this returns the outcome, or
    // appends the events now.
    offset = await client.append(visits, events, { key: error.appendKey });
  }
  // cut-end
  return offset;
}

// cut-begin log
setLogger(console, LogLevel.Info);
// cut-end

console.log('library', VERSION);
await using client = await Client.connect(fromArguments());
assert.equal(await caught(client), 'STREAM_NOT_FOUND');
const visits = await withRetries(() => client.createStream('settled_visits', DataClass.NonPHI));
const { nextOffset: before } = await client.streamInfo(visits);
let expected = before + 1;
try {
  assert.equal(await settle(client, visits), before);
} catch (error) {
  if (!(error instanceof TimeoutError)) {
    throw error;
  }
  expected = before; // the deadline passed before anything was sent
}
assert.equal((await client.streamInfo(visits)).nextOffset, expected);
console.log('every error was understood');

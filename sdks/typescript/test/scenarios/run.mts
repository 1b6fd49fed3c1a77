/** The scenario driver for this SDK. test-fixtures/README.md describes its protocol. */

import { createInterface } from 'node:readline';
import { KimberliteError } from '@kimberlite/client';
import { call } from './calls.mjs';
import { Arguments, decode, encode } from './values.mjs';

for await (const line of createInterface({ input: process.stdin })) {
  const { op, args } = JSON.parse(line, decode) as { op: string; args: Record<string, unknown> };
  const response = await call(op, new Arguments(args)).then(
    (result) => ({ result: encode(result) }),
    (e: unknown) => {
      if (!(e instanceof KimberliteError)) {
        throw e;
      }
      return { error: encode([e.code, e.detail, e.retryable, e.reason, e.streamId ?? 0]) };
    },
  );
  console.log(JSON.stringify(response));
}

/** Prints the error of a call on a client that `await using` has closed. */

import { testClient } from '@kimberlite/client/testing';

const client = await (async () => {
  await using inside = await testClient();
  await inside.streams();
  return inside;
})();
await client.streams().catch((error: unknown) => {
  console.log((error as { code: string }).code);
});

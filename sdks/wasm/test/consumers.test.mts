/** Runs the consumer tests of `@kimberlite/client` against this package. */

import * as sdk from '../dist/index.js';
import { Server } from './server.mjs';
import { test, until } from '../../typescript/test/harness.mjs';

type Body = (client: sdk.Client) => Promise<void>;

// build.mjs compiles it. It is typed for Node's Buffer, so it is not checked against this package.
const contract = new URL('consumer-contract.js', import.meta.url).href;
const { consumerTests } = (await import(contract)) as { consumerTests: (setup: object) => void };

function withClient(name: string, body: Body): void {
  test(name, async () => {
    await using server = await Server.start();
    await using client = await sdk.Client.connect(server.options);
    await body(client);
  });
}

consumerTests({ sdk, withClient, until });

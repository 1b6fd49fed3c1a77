/** Runs the consumer tests against the native addon. */

import './addon.mjs';
import * as sdk from '@kimberlite/client';
import { testClient } from '@kimberlite/client/testing';
import { test, until } from '../test/harness.mjs';
import { consumerTests } from './consumer-contract.mjs';

function withClient(name: string, body: (client: sdk.Client) => Promise<void>): void {
  test(name, async () => {
    await using client = await testClient();
    await body(client);
  });
}

consumerTests({ sdk, withClient, until });

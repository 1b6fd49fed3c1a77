/** Serves MCP on standard input and output; docs/guides/sql-tools.md lists the settings. */

import { Client } from '@kimberlite/client';
import { serveStdio } from '@modelcontextprotocol/server/stdio';
import { z } from 'zod';
import { serverFactory } from './server.js';

const required = z.string('must be set').trim().min(1, 'must not be empty');
const tenant = required.regex(/^[1-9]\d{0,14}$/, 'must be a tenant id').transform(Number);
const Settings = z.object({
  KIMBERLITE_ADDRESS: required,
  KIMBERLITE_CA_FILE: z.string().optional(),
  KIMBERLITE_TENANT: tenant.default(1),
  KIMBERLITE_TOKEN: z.string().optional(),
  KIMBERLITE_LOG_TENANT: tenant,
  KIMBERLITE_LOG_TOKEN: z.string().optional(),
  KIMBERLITE_ACTING_FOR: required,
  KIMBERLITE_PURPOSE: required.default('AI assistant'),
});

try {
  const settings = Settings.parse(process.env);
  const connect = (prefix: 'KIMBERLITE' | 'KIMBERLITE_LOG'): Promise<Client> =>
    Client.connect({
      addresses: settings.KIMBERLITE_ADDRESS.split(','),
      tlsCaFile: settings.KIMBERLITE_CA_FILE,
      // On a mistyped embedded path or tenant, the assistant would report that there is no data.
      ifMissing: prefix === 'KIMBERLITE' ? 'fail' : 'create',
      tenantId: settings[`${prefix}_TENANT`],
      authToken: settings[`${prefix}_TOKEN`],
    }).catch((cause: unknown) => {
      throw new Error(`Cannot connect with ${prefix}_TENANT and ${prefix}_TOKEN: ${String(cause)}`);
    });
  serveStdio(
    await serverFactory({
      data: await connect('KIMBERLITE'),
      log: await connect('KIMBERLITE_LOG'),
      person: settings.KIMBERLITE_ACTING_FOR,
      purpose: settings.KIMBERLITE_PURPOSE,
    }),
  );
} catch (error) {
  console.error(error instanceof z.ZodError ? z.prettifyError(error) : String(error));
  process.exitCode = 1;
}

/** The Pages Router leaves packages out of its bundles, so this loads the installed copy. */

import { Client } from '@kimberlite/client';
import type { ReactNode } from 'react';

export async function getServerSideProps(): Promise<{ props: { visits: number } }> {
  const client = await Client.connect({
    addresses: [process.env.KIMBERLITE_ADDRESS ?? ''],
    tenantId: 1,
    authToken: process.env.KIMBERLITE_TOKEN,
  });
  const { nextOffset } = await client.streamInfo('visits');
  await client.disconnect();
  return { props: { visits: nextOffset } };
}

export default function Page({ visits }: { visits: number }): ReactNode {
  return <p>{`${visits} visits`}</p>;
}

'use client';

/** A mistake: a client component imports the package. */

import { Client } from '@kimberlite/client';
import type { ReactNode } from 'react';

export default function Page(): ReactNode {
  return <p>{Client.name}</p>;
}

import { DataClass } from '@kimberlite/client';
import { refresh } from 'next/cache';
import { connection } from 'next/server';
import type { ReactNode } from 'react';
import { kimberlite } from '../lib/kimberlite';

async function checkIn(): Promise<void> {
  'use server';
  const client = await kimberlite();
  await client.append('visits', ['{"reason": "check-up"}']);
  refresh();
}

export default async function Page(): Promise<ReactNode> {
  await connection(); // Render for each request, so that `next build` does not connect.
  const client = await kimberlite();
  await client.createStream('visits', DataClass.PHI);
  const [row] = await client.query<{ visits: number }>('SELECT count(*) AS visits FROM visits');
  return (
    <form action={checkIn}>
      <p>{`${row.visits} visits`}</p>
      <button>Check in</button>
    </form>
  );
}

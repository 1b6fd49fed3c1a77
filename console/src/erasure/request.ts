/** An erasure request, as `_erasures` reports it. The database determines its stage. */

import type { Client } from '@kimberlite/wasm';

export interface Blocker {
  readonly blocker: string;
  readonly name: string | null;
  readonly stream: string | null;
  readonly events: number | null;
  readonly until: number | null;
  readonly detail: string | null;
}

interface Summary {
  /** Null if the database has only its hash. */
  readonly reference: string | null;
  readonly hash: string;
  readonly stage: string;
  readonly requested: number;
  readonly erased: number;
  readonly kept: number;
  /** A JSON array of the readers that take no removal notices. */
  readonly unnotified: string;
}

export interface ErasureRequest extends Summary {
  readonly blockers: readonly Blocker[];
}

/** Identifies a request by its reference, or by the hash if nothing else remains. */
export type RequestKey = Pick<Summary, 'reference'> & { readonly hash?: string };

type Row = Summary & (Blocker | { readonly blocker: null });

const ROWS = `SELECT reference, hex(reference_hash) AS hash, request_stage AS stage, requested,
  erased, kept, unnotified, blocker, name, stream, events, until, detail FROM _erasures`;

function requestsOf(rows: readonly Row[]): ErasureRequest[] {
  const requests = new Map<string, Summary & { blockers: Blocker[] }>();
  for (const row of rows) {
    const request = requests.get(row.hash) ?? { ...row, blockers: [] };
    if (row.blocker !== null) request.blockers.push(row);
    requests.set(row.hash, request);
  }
  return [...requests.values()];
}

/** Returns all requests, oldest first. */
export async function loadRequests(client: Client, signal: AbortSignal): Promise<ErasureRequest[]> {
  return requestsOf(await client.query<Row>(ROWS, [], { signal }));
}

export async function loadRequest(
  client: Client,
  { reference, hash = '' }: RequestKey,
  signal: AbortSignal,
): Promise<ErasureRequest> {
  const condition = reference === null ? 'hex(reference_hash) = ?' : 'reference = ?';
  const sql = `${ROWS} WHERE ${condition}`;
  const [request] = requestsOf(await client.query<Row>(sql, [reference ?? hash], { signal }));
  if (request === undefined) throw new Error('The database has no such request.');
  return request;
}

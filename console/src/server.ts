/** The JSON endpoints of crates/kimberlite-server/src/console. */

export interface OidcConfig {
  readonly issuer: string;
  readonly clientId: string;
  readonly scope: string;
  readonly resource: string;
  readonly audience: string;
}

/** What a token allows. */
export interface Rights {
  /** The user whom a single sign-on token identifies. */
  readonly person: string | null;
  readonly requiresPerson: boolean;
  readonly grants: readonly string[] | null;
  readonly idleTimeoutMs: number;
  readonly may: Readonly<
    Record<
      | 'query'
      | 'read'
      | 'audit'
      | 'sign'
      | 'placeHolds'
      | 'releaseHolds'
      | 'erase'
      | 'seeRemovals'
      | 'compact',
      boolean
    >
  >;
}

export interface Member {
  readonly address: string;
  readonly isLeader: boolean;
  readonly isVoter: boolean;
  readonly isReachable: boolean;
  readonly position: number;
  readonly version: string;
  readonly problem: string;
}

export interface ServerHealth {
  readonly version: string;
  readonly problem: string | null;
  readonly warnings?: readonly string[];
  readonly members: readonly Member[];
  readonly disk: Readonly<Record<'dataBytes' | 'freeBytes' | 'totalBytes', number | null>>;
  readonly backup: { readonly position: number; readonly timestampMs: number } | null;
  readonly encryption: { readonly plaintextBytes: number; readonly oldKeyBytes: number } | null;
  readonly scrub: Readonly<Record<'rate' | 'bytes' | 'passes' | 'damagedPlaces', number>>;
}

const TIMEOUT_MS = 30_000;
/** A server that is stalled needs 5 s to report that itself. */
const HEALTH_TIMEOUT_MS = 6000;

async function get<T>(path: string, timeoutMs: number, headers: HeadersInit = {}): Promise<T> {
  const signal = AbortSignal.timeout(timeoutMs);
  const response = await fetch(path, { headers, signal }).catch((cause: unknown) => {
    const what = signal.aborted
      ? `did not respond within ${timeoutMs / 1000} seconds`
      : 'did not respond';
    throw new Error(`The server ${what}.`, { cause });
  });
  // The error page of a proxy is not a message.
  const isMessage = response.headers.get('content-type')?.startsWith('text/plain');
  if (!response.ok) {
    throw new Error(isMessage ? await response.text() : `The HTTP status is ${response.status}.`);
  }
  return (await response.json()) as T;
}

export function fetchConfig(): Promise<{ oidc: OidcConfig | null }> {
  return get('config', TIMEOUT_MS);
}

export function isServerReachable(): Promise<boolean> {
  return get('config', HEALTH_TIMEOUT_MS).then(
    () => true,
    () => false,
  );
}

/** Returns null unless the user is an admin of all tenants. */
export function fetchHealth(tenant: string, token: string): Promise<ServerHealth | null> {
  return getAs('health', HEALTH_TIMEOUT_MS, tenant, token);
}

export function fetchRights(tenant: string, token: string): Promise<Rights> {
  return getAs('session', TIMEOUT_MS, tenant, token);
}

function getAs<T>(path: string, timeoutMs: number, tenant: string, token: string): Promise<T> {
  // A header is a string of bytes.
  const bytes = String.fromCharCode(...new TextEncoder().encode(token));
  return get(`${path}?tenant=${tenant}`, timeoutMs, { authorization: `Bearer ${bytes}` });
}

/** The signed-in user's client. Tokens exist only in this page's memory. */

import { Client } from '@kimberlite/wasm';
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';

export interface Credentials {
  readonly tenant: string;
  /** Returns a current token. */
  readonly token: () => Promise<string>;
  readonly person?: string;
  readonly purpose?: string;
}

export interface Session extends Credentials {
  readonly client: Client;
  readonly principal: string;
  readonly role: string;
}

const RENEWAL_CHECK_MS = 3000;
const MAX_RESPONSE_BYTES = 32 << 20;
const SUBSCRIPTION_BUFFER_BYTES = 256 << 10;

export async function signIn(credentials: Credentials): Promise<Session> {
  const { tenant, token, person, purpose } = credentials;
  if (purpose && !person) throw new Error('Enter your name to record a purpose.');
  const authToken = await token();
  const { protocol, hostname, port } = location;
  const address =
    protocol === 'https:' ? `tls://${hostname}:${port || 443}` : `${hostname}:${port || 80}`;
  const connected = await Client.connect({
    addresses: [address],
    tenantId: BigInt(tenant),
    authToken,
    clientName: 'console',
    maxResponseBytes: MAX_RESPONSE_BYTES,
    subscriptionBufferBytes: SUBSCRIPTION_BUFFER_BYTES,
  });
  try {
    const client = person ? connected.actingFor(person, { purpose }) : connected;
    const { principal, role } = await connected.setToken(authToken);
    void keepRenewed(connected, authToken, token);
    return { ...credentials, client, principal, role };
  } catch (error) {
    await connected.disconnect();
    throw error;
  }
}

async function keepRenewed(
  client: Client,
  current: string,
  token: Credentials['token'],
): Promise<never> {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, RENEWAL_CHECK_MS));
    try {
      const next = await token();
      if (next !== current) await client.setToken(next);
      current = next;
    } catch {
      // The next round retries. Once the token has expired, every call reports that to the user.
    }
  }
}

/** Reloading discards the tokens and all data. */
export function signOut(): void {
  location.reload();
}

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (session === undefined) throw new Error('nobody is signed in');
  return session;
}

/**
 * A real OpenID provider on loopback, for tests.
 *
 * Import `startProvider`, or run this file: it prints its issuer, then reads one JSON array
 * `[method, argument]` per line and prints each result as a line of JSON.
 */

import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';

import Provider from 'oidc-provider';

const AUDIENCE = 'urn:kimberlite';
const LOGIN_FORM = `<!doctype html><html lang="en"><title>Sign in</title><form method="post">
<label>User <input name="login"></label>
<label>Password <input name="password" type="password"></label>
<button type="submit">Sign in</button></form></html>`;

/**
 * @typedef {object} Options
 * @property {string[]} [redirectUris] Those of the public client "console".
 * @property {Record<string, Record<string, unknown>>} [accounts] Extra claims by user name.
 * @property {number} [ttl] The lifetime of access tokens, in seconds.
 * @property {{ cert: Buffer, key: Buffer }} [tls] A certificate for localhost.
 *
 * @typedef {object} TokenRequest
 * @property {Record<string, unknown>} [claims] Claims to add or replace; null removes one.
 * @property {Record<string, unknown>} [header] Header fields to add.
 * @property {number} [ttl] The lifetime, in seconds.
 * @property {import('oidc-provider').AsymmetricSigningAlgorithm} [alg] The default is RS256.
 */

/** Like Keycloak's, the set includes an encryption key. Like Entra's, no key names its algorithm. */
function newKeys() {
  const pairs = [
    generateKeyPairSync('rsa', { modulusLength: 2048 }),
    generateKeyPairSync('ec', { namedCurve: 'P-256' }),
    generateKeyPairSync('ed25519'),
    generateKeyPairSync('x25519'),
  ];
  return pairs.map(({ privateKey }) => ({
    ...privateKey.export({ format: 'jwk' }),
    kid: randomUUID(),
    use: privateKey.asymmetricKeyType === 'x25519' ? 'enc' : 'sig',
  }));
}

/** @type {(ctx: import('oidc-provider').KoaContextWithOIDC) => TokenRequest} */
const requested = (ctx) => JSON.parse(String(ctx.oidc.body?.['test'] ?? '{}'));

/** @type {(options: Options) => import('oidc-provider').Configuration} */
const configuration = ({ redirectUris = ['http://127.0.0.1/'], accounts = {}, ttl = 600 }) => ({
  clients: [
    {
      client_id: 'console',
      token_endpoint_auth_method: 'none',
      grant_types: ['authorization_code', 'refresh_token'],
      redirect_uris: redirectUris,
    },
    {
      client_id: 'service',
      client_secret: 'secret',
      token_endpoint_auth_method: 'client_secret_post',
      grant_types: ['client_credentials'],
      response_types: [],
    },
  ],
  claims: { openid: ['sub'], profile: ['name'], email: ['email'] },
  cookies: { keys: [randomUUID()] },
  clientBasedCORS: () => true,
  issueRefreshToken: () => true,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
  ttl: {
    ...{ Grant: 3600, IdToken: 3600, Interaction: 3600, RefreshToken: 3600, Session: 3600 },
    AccessToken: ttl,
    ClientCredentials: (ctx) => requested(ctx).ttl ?? ttl,
  },
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    encryption: { enabled: true },
    resourceIndicators: {
      defaultResource: () => AUDIENCE,
      useGrantedResource: () => true,
      getResourceServerInfo: (ctx) => ({
        scope: '',
        accessTokenFormat: 'jwt',
        jwt: { sign: { alg: requested(ctx).alg ?? 'RS256' } },
      }),
    },
  },
  formats: {
    customizers: {
      jwt(ctx, _, jwt) {
        const { claims, header } = requested(ctx);
        const all = { ...jwt.payload, ...accounts[String(jwt.payload['sub'])], ...claims };
        jwt.payload = Object.fromEntries(Object.entries(all).filter(([, value]) => value !== null));
        // The library requires an audience, so a removed one disappears only when it is serialized.
        jwt.payload['aud'] ??= { toJSON: () => undefined };
        jwt.header = header;
      },
    },
  },
});

/**
 * Shows the login form, accepts any password, and consents to everything.
 *
 * @type {(provider: Provider, req: http.IncomingMessage, res: http.ServerResponse) => Promise<void>}
 */
async function signIn(provider, req, res) {
  if (req.method !== 'POST') {
    res.writeHead(200, { 'content-type': 'text/html' }).end(LOGIN_FORM);
    return;
  }
  const accountId = new URLSearchParams(await text(req)).get('login') ?? '';
  const { params } = await provider.interactionDetails(req, res);
  const grant = new provider.Grant({ accountId, clientId: 'console' });
  grant.addOIDCScope(String(params['scope']));
  const consent = { grantId: await grant.save() };
  await provider.interactionFinished(req, res, { login: { accountId }, consent });
}

/** @type {(server: import('node:net').Server) => Promise<number>} */
async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return /** @type {import('node:net').AddressInfo} */ (server.address()).port;
}

/** @param {Options} options */
export async function startProvider(options = {}) {
  let [keys, isOffline, keyFetches] = [newKeys(), false, 0];
  /** @type {http.RequestListener} */
  const serve = (req, res) => {
    keyFetches += Number(req.url === '/jwks');
    if (isOffline && req.method === 'GET') {
      res.writeHead(503).end();
    } else if (req.url?.startsWith('/interaction/')) {
      signIn(provider, req, res).catch((error) => res.writeHead(500).end(String(error)));
    } else {
      void provider.callback()(req, res);
    }
  };
  const plain = http.createServer(serve);
  const secure = options.tls && https.createServer(options.tls, serve);
  const origin = `http://127.0.0.1:${await listen(plain)}`;
  const issuer = secure ? `https://localhost:${await listen(secure)}` : origin;
  const create = () => new Provider(issuer, { ...configuration(options), jwks: { keys } });
  let provider = create();
  return {
    issuer,
    /** @type {(request?: TokenRequest) => Promise<string>} */
    async token(request = {}) {
      const client = { client_id: 'service', client_secret: 'secret' };
      const form = { ...client, grant_type: 'client_credentials', test: JSON.stringify(request) };
      const body = new URLSearchParams(form);
      const response = await fetch(`${origin}/token`, { method: 'POST', body });
      if (!response.ok) {
        throw new Error(await response.text());
      }
      return JSON.parse(await response.text()).access_token;
    },
    /** @param {boolean} keepsOld Whether the earlier keys stay published. */
    rotate(keepsOld) {
      keys = [...newKeys(), ...(keepsOld ? keys : [])];
      provider = create();
    },
    /** @param {string[]} redirectUris */
    setRedirectUris(redirectUris) {
      options = { ...options, redirectUris };
      provider = create();
    },
    /** @param {boolean} offline Whether discovery and the keys are unavailable. */
    setOffline(offline) {
      isOffline = offline;
    },
    keyFetches: () => keyFetches,
    close() {
      plain.close().closeAllConnections();
      secure?.close().closeAllConnections();
    },
  };
}

if (import.meta.main) {
  // The library prints its notices to standard output.
  console.info = console.warn;
  const [cert, key] = process.argv.slice(2).map((file) => readFileSync(file));
  const provider = await startProvider({ tls: cert && { cert, key } });
  console.log(JSON.stringify(provider.issuer));
  for await (const line of createInterface(process.stdin)) {
    const [method, argument] = JSON.parse(line);
    console.log(JSON.stringify((await Reflect.get(provider, method)(argument)) ?? null));
  }
  provider.close();
}

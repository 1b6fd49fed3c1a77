/** Renews a session's token, and decides when the session ends. */

import { KimberliteError } from '@kimberlite/wasm';
import { fetchRights, isServerReachable } from '../server.js';
import type { Session } from './session.js';

const ENDINGS = {
  signedOut: 'You have signed out.',
  idle: 'You were signed out after a period of inactivity.',
  rejected: 'You were signed out because your token has expired or was revoked.',
  changed: 'You were signed out because your permissions have changed.',
  offline: 'You were signed out because the server could not confirm your session.',
};

export type Ending = keyof typeof ENDINGS;

const CHECK_MS = 2000;
const RIGHTS_CHECK_MS = 30_000;
/** Without a server, an expiry or a revocation would go unnoticed. */
const OFFLINE_MS = 60_000;
const REJECTIONS = ['AUTH_FAILED', 'PERMISSION_DENIED', 'TENANT_NOT_FOUND'];
/** Scrolling is not among these, because the live tail causes it too. */
const INPUTS = ['keydown', 'pointerdown', 'pointermove', 'wheel', 'click'];

const pause = (): Promise<undefined> => new Promise((resolve) => setTimeout(resolve, CHECK_MS));

const isRejection = (error: unknown): boolean =>
  error instanceof KimberliteError && REJECTIONS.includes(error.code);

/**
 * The only way in which a session ends. Leaving the page discards the tokens, the results, the
 * routes and the module's memory. That waits for the server, so the page is cleared first.
 */
export function endSession({ connection }: Session, ending: Ending): void {
  document.body.replaceChildren(ENDINGS[ending]);
  void connection.disconnect();
  history.replaceState(ending, '', location.pathname);
  void isServerReachable().then((isReachable) => {
    if (isReachable) location.reload();
    else location.replace(offlinePage(ending));
  });
}

/** Returns the URL of a page that needs no server. A reload would show the browser's error page. */
function offlinePage(ending: Ending): string {
  const link = document.createElement('a');
  link.href = location.href;
  link.textContent = 'Sign in again';
  const html = `<!doctype html><html lang="en"><title>Kimberlite console</title>
    <meta name="viewport" content="width=device-width">
    <meta name="color-scheme" content="light dark">
    <h1>The server is unreachable</h1><p>${ENDINGS[ending]}</p>
    <p>${link.outerHTML} when it is back.</p></html>`;
  return URL.createObjectURL(new Blob([html], { type: 'text/html;charset=utf-8' }));
}

/** Returns, once, why the session before the last reload ended. */
export function takeEnding(): string | undefined {
  const state: unknown = history.state;
  history.replaceState(null, '');
  return Object.entries(ENDINGS).find(([ending]) => ending === state)?.[1];
}

/** Keeps the session alive while its user is present and authorized, and then ends it. */
export async function supervise(session: Session): Promise<void> {
  endSession(session, await Promise.race([idleness(session), lossOfAccess(session)]));
}

function idleness({ rights }: Session): Promise<Ending> {
  return new Promise((resolve) => {
    // One clock can stop while the computer sleeps, and the other can be set back.
    let [wallMs, steadyMs] = [Date.now(), performance.now()];
    const check = (): void => {
      const idleMs = Math.max(Date.now() - wallMs, performance.now() - steadyMs);
      if (idleMs >= rights.idleTimeoutMs) resolve('idle');
    };
    const onInput = (): void => {
      // The input that wakes a computer must not extend an overdue session.
      check();
      [wallMs, steadyMs] = [Date.now(), performance.now()];
    };
    for (const type of INPUTS) addEventListener(type, onInput, { capture: true, passive: true });
    document.addEventListener('visibilitychange', check);
    setInterval(check, CHECK_MS);
  });
}

async function lossOfAccess(session: Session): Promise<Ending> {
  const { connection, tenant, rights } = session;
  const renew = renewal(session);
  let confirmedMs = Date.now();
  for (;;) {
    await pause();
    await renew();
    try {
      // This sends nothing until the server closes the connection, as it does when a token ends.
      await connection.setToken(session.acceptedToken);
      if (Math.abs(Date.now() - confirmedMs) < RIGHTS_CHECK_MS) continue;
      const current = await fetchRights(tenant, session.acceptedToken);
      if (JSON.stringify(current) !== JSON.stringify(rights)) return 'changed';
      confirmedMs = Date.now();
    } catch (error) {
      if (isRejection(error)) return 'rejected';
      if (Math.abs(Date.now() - confirmedMs) >= OFFLINE_MS) return 'offline';
    }
  }
}

/** Returns a function that switches to the newest token. After a failure, the old one stays. */
function renewal(session: Session): () => Promise<void> {
  let rejected: string | undefined;
  return async () => {
    // A provider that hangs must not delay the checks.
    const next = await Promise.race([session.token().catch(() => undefined), pause()]);
    if (next === undefined || next === session.acceptedToken || next === rejected) return;
    try {
      await session.connection.setToken(next);
      session.acceptedToken = next;
    } catch (error) {
      if (isRejection(error)) rejected = next;
    }
  };
}

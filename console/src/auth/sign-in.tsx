import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { isBlank } from '../format.js';
import { type OidcConfig, fetchConfig } from '../server.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Brand, Failure, Field, Form } from '../ui/parts.js';
import { takeEnding } from './lifetime.js';
import { finishSignIn, startSignIn } from './oidc.js';
import { type Session, type Visit, signIn } from './session.js';

export function SignIn({ onSignIn }: { onSignIn: (session: Session) => void }): VNode {
  const [oidc, setOidc] = useState<OidcConfig | null>(null);
  const [tenantText, setTenant] = useState('1');
  const [token, setToken] = useState('');
  const [person, setPerson] = useState('');
  const [purpose, setPurpose] = useState('');
  const [ending] = useState(takeEnding);
  const action = useAction();
  const startup = useLoad(async () => {
    const config = (await fetchConfig()).oidc;
    setOidc(config);
    const credentials = config && (await finishSignIn(config));
    if (credentials) onSignIn(await signIn(credentials));
  }, []);
  const visit = (): Visit => {
    if (!/^[1-9]\d*$/.test(tenantText.trim())) throw new Error('The tenant is a number from 1.');
    if (person && isBlank(person)) throw new Error('Your name cannot be blank.');
    if (purpose && isBlank(purpose)) throw new Error('The purpose cannot be blank.');
    return { tenant: tenantText.trim(), person, purpose };
  };
  const withToken = async (): Promise<void> => {
    const source = (): Promise<string> => Promise.resolve(token.trim());
    onSignIn(await signIn({ ...visit(), token: source }));
  };
  return (
    <main class="sign-in card">
      <Brand />
      <h1>Sign in</h1>
      {ending && (
        <p class="notice plain" role="status">
          {ending}
        </p>
      )}
      {startup.busy ? (
        <p role="status">Connecting…</p>
      ) : (
        <Form class="stack" onSubmit={() => action.run(withToken)}>
          <Field label="Tenant" value={tenantText} onValue={setTenant} required />
          <details>
            <summary>Record your name and purpose</summary>
            <div class="stack">
              <Field label="Your name" value={person} onValue={setPerson} />
              <Field label="Purpose" value={purpose} onValue={setPurpose} />
            </div>
          </details>
          {oidc && (
            <>
              <button
                type="button"
                class="primary"
                onClick={() => action.run(() => startSignIn(oidc, visit()))}
              >
                Continue with single sign-on
              </button>
              <button
                type="button"
                onClick={() => action.run(() => startSignIn(oidc, visit(), 'login'))}
              >
                Use another account
              </button>
              <p class="divider">or</p>
            </>
          )}
          <Field label="Token" type="password" value={token} onValue={setToken} required />
          <button class={oidc ? '' : 'primary'} aria-busy={action.busy}>
            Sign in with token
          </button>
        </Form>
      )}
      <Failure error={action.error ?? startup.error} />
      <p class="muted">Your access to health data is recorded in the audit trail.</p>
    </main>
  );
}

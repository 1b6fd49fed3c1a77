/** The sign-in screen, or the navigation and the current screen. */

import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { endSession, supervise } from './auth/lifetime.js';
import { type Session, SessionContext } from './auth/session.js';
import { SignIn } from './auth/sign-in.js';
import { Health } from './health/health.js';
import { Choices, type Route, navigate, useHistoryEntry } from './routes.js';
import { SqlScreen } from './sql/screen.js';
import { StreamList } from './streams/list.js';
import { StreamViewer } from './streams/viewer.js';
import { SubjectScreen, subjectViews } from './subject/screen.js';
import { keepFocus } from './ui/focus.js';
import { Brand } from './ui/parts.js';

const SECTIONS = [
  ['streams', 'Streams'],
  ['subjects', 'Subjects'],
  ['sql', 'SQL'],
  ['health', 'Health'],
] as const;

export function App(): VNode {
  const [session, setSession] = useState<Session>();
  if (session === undefined) return <SignIn onSignIn={setSession} />;
  return (
    <SessionContext.Provider value={session}>
      <Shell session={session} />
    </SessionContext.Provider>
  );
}

function Shell({ session }: { session: Session }): VNode {
  const { key, route, choices } = useHistoryEntry();
  const hasSubjects = subjectViews(session.rights).length > 0;
  const sections = SECTIONS.filter(([section]) => section !== 'subjects' || hasSubjects);
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => void supervise(session), [session]);
  useLayoutEffect(() => (main.current ? keepFocus(main.current) : undefined), []);
  useLayoutEffect(() => {
    if (!main.current?.contains(document.activeElement)) main.current?.focus();
    scrollTo(0, 0);
  }, [route]);
  return (
    <div class="shell">
      <header>
        <Brand />
        <nav aria-label="Sections">
          {sections.map(([section, title]) => (
            <button
              aria-current={section === route.section && 'page'}
              onClick={() => navigate({ section })}
            >
              {title}
            </button>
          ))}
        </nav>
        <div class="account">
          <strong>{session.principal}</strong>
          <span class="muted">
            {session.role}, tenant {session.tenant}
          </span>
          <button onClick={() => endSession(session, 'signedOut')}>Sign out</button>
        </div>
      </header>
      <main ref={main} tabIndex={-1}>
        <Choices.Provider key={key} value={choices}>
          <Screen {...route} />
        </Choices.Provider>
      </main>
    </div>
  );
}

function Screen({ section, name }: Route): VNode {
  switch (section) {
    case 'streams':
      return name === undefined ? <StreamList /> : <StreamViewer name={name} />;
    case 'subjects':
      return <SubjectScreen subject={name} />;
    case 'sql':
      return <SqlScreen />;
    case 'health':
      return <Health />;
  }
}

/** Finds a subject, and shows everything about it. The server decides what the user may do. */

import { Fragment, type VNode } from 'preact';
import { useLayoutEffect } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { plural, visible } from '../format.js';
import { navigate, useChoice } from '../routes.js';
import type { Rights } from '../server.js';
import { useAction } from '../ui/hooks.js';
import { Failure, Field, Form, Tabs } from '../ui/parts.js';
import { Access } from './access.js';
import { Erasure } from './erasure.js';
import { exportSubjects } from './export.js';
import { Holds } from './holds.js';
import { Investigation } from './investigation.js';
import { SubjectEditor, type SubjectList, useSubjectList } from './list.js';
import { Request } from './request.js';
import { Timeline } from './timeline.js';

type View = (props: { list: SubjectList }) => VNode;

/** Repeats a view of one subject for each of them. */
function separately(Single: (props: { subject: string }) => VNode): View {
  return ({ list: { subjects } }) => (
    <>
      {subjects.map((subject) => (
        <Fragment key={subject}>
          {subjects.length > 1 && <h2>{visible(subject)}</h2>}
          <Single subject={subject} />
        </Fragment>
      ))}
    </>
  );
}

/** Each view, and whether a token may use it. */
const VIEWS = {
  Timeline: [separately(Timeline), ({ may }) => may.read],
  'Who saw it': [separately(Access), ({ may }) => may.audit],
  // Grants would silently leave streams out.
  'Access request': [Request, ({ may, grants }) => may.read && may.audit && grants === null],
  'Legal holds': [Holds, ({ may }) => may.audit],
  Erasure: [Erasure, ({ may }) => may.erase],
} satisfies Record<string, [View, (rights: Rights) => boolean]>;
type ViewName = keyof typeof VIEWS;

export function subjectViews(rights: Rights): ViewName[] {
  return (Object.keys(VIEWS) as ViewName[]).filter((name) => VIEWS[name][1](rights));
}

export function SubjectScreen({ subject }: { subject: string | undefined }): VNode {
  return subject === undefined ? <Search /> : <Subject subject={subject} />;
}

function Search(): VNode {
  const { rights } = useSession();
  const [name, setName] = useChoice('subject', '');
  return (
    <>
      <h1>Subjects</h1>
      <div class="card stack">
        <p>
          A subject is the person or thing that events are about. Find one to review its history and
          who saw it, or to export, hold or erase its events.
        </p>
        <Form onSubmit={() => navigate({ section: 'subjects', name })}>
          <Field label="Subject" value={name} onValue={setName} placeholder="patient/7" required />
          <button class="primary">Find</button>
        </Form>
        <p class="muted">The subject must match exactly, including case and spaces.</p>
      </div>
      {rights.may.audit && <Investigation />}
    </>
  );
}

function Subject({ subject }: { subject: string }): VNode {
  const { client, rights } = useSession();
  const views = subjectViews(rights);
  const [view, setView] = useChoice('view', views[0] ?? 'Timeline');
  const list = useSubjectList(subject);
  const { subjects } = list;
  const exported = useAction<number>();
  const [View] = VIEWS[view];
  const show = (name: ViewName): void => {
    if (!exported.busy) exported.reset();
    setView(name);
  };
  useLayoutEffect(exported.reset, [subjects]);
  return (
    <>
      <div class="heading">
        <h1>
          <small>{subjects.length > 1 ? 'Subjects' : 'Subject'}</small>
          {visible(subjects.join(', '))}
        </h1>
        {rights.may.read && (
          <button
            aria-busy={exported.busy}
            onClick={() => exported.run((signal) => exportSubjects(client, subjects, signal))}
          >
            Export events
          </button>
        )}
      </div>
      <SubjectEditor list={list} />
      <Failure error={exported.error} />
      {exported.value !== undefined && (
        <p class="notice good" role="status">
          Exported {plural(exported.value, 'event')} from the streams that you can read.
        </p>
      )}
      <Tabs label="Views" options={views} value={view} onValue={show} />
      <section class="stack" aria-label={view}>
        <View list={list} />
      </section>
    </>
  );
}

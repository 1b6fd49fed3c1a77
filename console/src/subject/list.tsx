/** The subjects of one person, and the controls that correct them. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { quoted } from '../format.js';
import { useChoice } from '../routes.js';
import { Dialog, Field, Form } from '../ui/parts.js';

export interface SubjectList {
  readonly subjects: readonly string[];
  readonly add: (subject: string) => void;
  readonly replace: (subject: string, by: string) => void;
}

export interface EditableList extends SubjectList {
  readonly remove: (subject: string) => void;
}

export function useSubjectList(first: string): EditableList {
  const [subjects, setSubjects] = useChoice<readonly string[]>('subjects', [first]);
  const set = (next: readonly string[]): void => setSubjects([...new Set(next)]);
  return {
    subjects,
    add: (subject) => set([...subjects, subject]),
    replace: (subject, by) => set(subjects.map((other) => (other === subject ? by : other))),
    remove: (subject) => set(subjects.filter((other) => other !== subject)),
  };
}

function EditDialog(props: { list: EditableList; subject: string; onClose: () => void }): VNode {
  const { list, subject, onClose } = props;
  const [text, setText] = useState(subject);
  const save = (): void => {
    list.replace(subject, text);
    onClose();
  };
  const remove = (): void => {
    list.remove(subject);
    onClose();
  };
  return (
    <Dialog title={`Edit ${quoted(subject)}`} onClose={onClose}>
      <Form onSubmit={save}>
        <Field label="Subject" value={text} onValue={setText} required />
        <button class="primary">Save</button>
        {list.subjects.length > 1 && (
          <button type="button" onClick={remove}>
            Remove from the list
          </button>
        )}
      </Form>
    </Dialog>
  );
}

export function SubjectEditor({ list }: { list: EditableList }): VNode {
  const [other, setOther] = useState('');
  const [editing, setEditing] = useState<string>();
  const add = (): void => {
    list.add(other);
    setOther('');
  };
  return (
    <>
      <Form onSubmit={add}>
        <Field label="Another subject of this person" value={other} onValue={setOther} required />
        <button>Add subject</button>
        {list.subjects.map((subject) => (
          <button type="button" onClick={() => setEditing(subject)}>
            Edit {quoted(subject)}
          </button>
        ))}
      </Form>
      {editing !== undefined && (
        <EditDialog list={list} subject={editing} onClose={() => setEditing(undefined)} />
      )}
    </>
  );
}

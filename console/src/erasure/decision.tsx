/** The dialogs of the steps that an open erasure request can wait for. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { visible } from '../format.js';
import { Dialog, Field, Form } from '../ui/parts.js';
import { Confirmation } from './confirmation.js';
import { Filing } from './filing.js';
import { Outcome, erasedNow } from './outcome.js';
import { ACTIONS, type Action } from './steps.js';

/** The actions that have a dialog. */
export type Decision = Exclude<Action, 'compact'>;

const MEANINGS: Readonly<Record<Decision, string>> = {
  eraseKept:
    'Erases the events that the request kept, in all streams, if nothing protects them now.',
  eraseNew:
    'Erases the events that were added after the request. Check that the person has not returned.',
  keepNew: 'Keeps the events that were added after the request. The statement counts them.',
  eraseCorrect: 'Adds a subject to this request, and erases its events in all streams.',
  acceptUnmatched: 'Confirms that the subjects without any event need no erasure.',
  eraseSimilar:
    'Adds a spelling to this request, and erases its events in all streams. ' +
    'To list the spellings, preview the person’s subject.',
  acceptSimilar:
    'States that the events with a similar spelling are another person’s. They are not erased.',
};

interface Props {
  reference: string;
  decision: Decision;
  /** A subject to offer. The database does not disclose those of a request. */
  suggestion: string | undefined;
  onDone: () => void;
}

export function DecisionDialog(props: Props & { onClose: () => void }): VNode {
  const { reference, decision, onClose } = props;
  const needsSubject = decision === 'eraseCorrect' || decision === 'eraseSimilar';
  return (
    <Dialog title={`${visible(reference)}: ${ACTIONS[decision]}`} onClose={onClose}>
      <p>{MEANINGS[decision]}</p>
      {needsSubject ? <FurtherSubject {...props} /> : <Resolution {...props} />}
    </Dialog>
  );
}

/** The decision has the name of its option. */
function Resolution({ reference, decision, onDone }: Props): VNode {
  const { client } = useSession();
  return (
    <Confirmation
      call={(options) => client.resolveErasure(reference, { ...options, [decision]: true })}
      typed={['reference', reference]}
      button={() => ACTIONS[decision]}
      onDone={onDone}
    >
      {(preview) => erasedNow(preview) > 0 && <Outcome reference={reference} outcome={preview} />}
    </Confirmation>
  );
}

function FurtherSubject({ reference, suggestion, onDone }: Props): VNode {
  const [text, setText] = useState(suggestion ?? '');
  const [subjects, setSubjects] = useState<readonly string[]>(suggestion ? [suggestion] : []);
  const edit = (value: string): void => {
    setText(value);
    setSubjects([]);
  };
  // The request already has the person's other subjects, so a suggestion replaces the text.
  const choose = (subject: string): void => {
    setText(subject);
    setSubjects([subject]);
  };
  const list = { subjects, add: choose, replace: (_: string, by: string) => choose(by) };
  return (
    <>
      <Form onSubmit={() => choose(text)}>
        <Field label="Subject" value={text} onValue={edit} required />
        <button>Preview erasure</button>
      </Form>
      {subjects.length > 0 && <Filing reference={reference} list={list} onDone={onDone} />}
    </>
  );
}

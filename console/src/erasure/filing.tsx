/** Files subjects under a request, which may be new. */

import type { ErasureOutcome } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { SaveAccessReport } from '../subject/access.js';
import type { SubjectList } from '../subject/list.js';
import { Confirmation } from './confirmation.js';
import { Outcome, erasedNow } from './outcome.js';

export function Filing(props: {
  reference: string;
  list: SubjectList;
  onDone: (outcome: ErasureOutcome) => void;
}): VNode {
  const { reference, list, onDone } = props;
  const { subjects } = list;
  const { client } = useSession();
  return (
    <Confirmation
      key={JSON.stringify([reference, subjects])}
      call={(options) => client.eraseSubjects(reference, subjects, options)}
      typed={[subjects.length > 1 ? 'subjects' : 'subject', subjects.join(', ')]}
      button={(preview) => (erasedNow(preview) > 0 ? 'Erase permanently' : 'File the request')}
      onDone={onDone}
    >
      {(preview) => (
        <>
          <Outcome reference={reference} outcome={preview} list={list} />
          {erasedNow(preview) > 0 && (
            <>
              <p class="notice warn">
                Save the access report first if you need it. After the erasure, it can no longer
                list everyone who saw these events.
              </p>
              <SaveAccessReport subjects={subjects} />
            </>
          )}
        </>
      )}
    </Confirmation>
  );
}

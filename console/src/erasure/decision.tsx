/** The decisions that an open erasure request can wait for. */

import type { ResolveErasureOptions } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { plural, visible } from '../format.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Dialog, Failure, Field, Form, Loaded } from '../ui/parts.js';
import { Outcome, TIMEOUT_MS, erasedNow } from './outcome.js';

export interface Decision {
  blocker: string;
  title: string;
  meaning: string;
  options: ResolveErasureOptions;
}

export const DECISIONS: readonly Decision[] = [
  {
    blocker: 'repeat',
    title: 'Erase kept events',
    meaning:
      'Erases the events that the request kept, in all streams, if nothing protects them now.',
    options: { eraseKept: true },
  },
  {
    blocker: 'new_events',
    title: 'Erase new events',
    meaning:
      'Erases the events that were added after the request. ' +
      'Check that the person has not returned.',
    options: { eraseNew: true },
  },
  {
    blocker: 'new_events',
    title: 'Keep new events',
    meaning: 'Keeps the events that were added after the request. The statement counts them.',
    options: { keepNew: true },
  },
  {
    blocker: 'unmatched',
    title: 'Accept unmatched',
    meaning:
      'Confirms that the subjects without any event need no erasure. ' +
      'If one was misspelled, first erase the correct subject under the same reference.',
    options: { acceptUnmatched: true },
  },
];

/** Previews a decision, and applies it after a typed confirmation. */
export function DecisionDialog(props: {
  reference: string;
  decision: Decision;
  onClose: () => void;
}): VNode {
  const { reference, decision, onClose } = props;
  const { client } = useSession();
  const [typed, setTyped] = useState('');
  const options = { ...decision.options, timeoutMs: TIMEOUT_MS };
  const preview = useLoad(
    (signal) => client.resolveErasure(reference, { ...options, dryRun: true, signal }),
    [reference, decision],
  );
  const applying = useAction();
  // No signal is passed, because closing the dialog must not interrupt an erasure.
  const apply = (): Promise<void> => client.resolveErasure(reference, options).then(onClose);
  return (
    <Dialog title={`${visible(reference)}: ${decision.title}`} onClose={onClose}>
      <p>{decision.meaning}</p>
      <Loaded from={preview}>
        {(outcome) => (
          <>
            <h3>Dry run: {plural(erasedNow(outcome), 'event')} would be erased</h3>
            {erasedNow(outcome) > 0 && <Outcome reference={reference} outcome={outcome} />}
            <Form onSubmit={() => applying.run(apply)}>
              <Field label="Type the reference to confirm" value={typed} onValue={setTyped} />
              <button
                class="danger"
                disabled={typed !== visible(reference)}
                aria-busy={applying.busy}
              >
                {decision.title}
              </button>
              <span class="muted hint">This cannot be undone.</span>
            </Form>
          </>
        )}
      </Loaded>
      <Failure error={applying.error} />
    </Dialog>
  );
}

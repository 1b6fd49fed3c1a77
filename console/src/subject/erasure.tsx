/** Erasure in three steps: a dry run, a typed confirmation and the receipt. */

import type { EraseSubjectsOptions, ErasureOutcome } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { download } from '../download.js';
import { plural, visible } from '../format.js';
import { SaveStatement } from '../erasure/list.js';
import { type Call, Outcome, TIMEOUT_MS, erasedNow, useUnnotified } from '../erasure/outcome.js';
import { RemovalProgress } from '../health/removal.js';
import { useAction } from '../ui/hooks.js';
import { Failure, Field, Form, Loaded } from '../ui/parts.js';
import { SaveAccessReport } from './access.js';

type Options = Pick<EraseSubjectsOptions, 'dryRun' | 'signal'>;

export function Erasure({ subjects }: { subjects: readonly string[] }): VNode {
  const { client } = useSession();
  const [reference, setReference] = useState('');
  const [typed, setTyped] = useState('');
  const preview = useAction<ErasureOutcome>();
  const erasure = useAction<ErasureOutcome>();
  const edit = (value: string): void => {
    preview.reset();
    setTyped('');
    setReference(value);
  };
  const erase = (options: Options) =>
    client.eraseSubjects(reference, subjects, { timeoutMs: TIMEOUT_MS, ...options });
  if (erasure.value) return <Receipt reference={reference} outcome={erasure.value} />;
  return (
    <>
      <Form onSubmit={() => preview.run((signal) => erase({ dryRun: true, signal }))}>
        <Field
          label="Reference"
          value={reference}
          onValue={edit}
          placeholder="Ticket number"
          required
          disabled={erasure.busy}
        />
        <button class="primary" aria-busy={preview.busy}>
          Preview erasure
        </button>
        <span class="muted hint">The reference is permanent, so it must not name a person.</span>
      </Form>
      <Loaded from={preview}>
        {(outcome) => (
          <section class="card stack" aria-label="Dry run">
            <h2 aria-live="polite">
              Dry run: {plural(erasedNow(outcome), 'event')} would be erased
            </h2>
            <Outcome reference={reference} outcome={outcome} />
            {outcome.receipt.erased > 0 && <ReportFirst subjects={subjects} />}
            {/* No signal is passed, because leaving the screen must not interrupt an erasure. */}
            <Form onSubmit={() => erasure.run(() => erase({}))}>
              <Field
                label={`Type the ${subjects.length > 1 ? 'subjects' : 'subject'} to confirm`}
                value={typed}
                onValue={setTyped}
              />
              <button
                class="danger"
                disabled={typed !== visible(subjects.join(', '))}
                aria-busy={erasure.busy}
              >
                {erasedNow(outcome) > 0 ? 'Erase permanently' : 'File the request'}
              </button>
              <span class="muted hint">
                This cannot be undone. It also erases unprotected events added since the dry run.
              </span>
            </Form>
          </section>
        )}
      </Loaded>
      <Failure error={erasure.error} />
      {erasure.error && <p>Health shows whether the request is filed. It is safe to try again.</p>}
    </>
  );
}

function ReportFirst({ subjects }: { subjects: readonly string[] }): VNode {
  return (
    <>
      <p class="notice warn">
        Save the access report first if you need it. After the erasure, it can no longer list
        everyone who saw these events.
      </p>
      <SaveAccessReport subjects={subjects} />
    </>
  );
}

function Receipt({ reference, outcome }: Call): VNode {
  const { proof, ...counts } = outcome.receipt;
  const { busy, value: unnotified = null } = useUnnotified({ reference, outcome });
  const save = (): void =>
    download('erasure-receipt.json', [
      JSON.stringify({ reference, ...counts, unnotified }, null, 2),
    ]);
  return (
    <>
      <section class="card stack" aria-label="Receipt">
        <h2 aria-live="polite">
          Receipt for {visible(reference)}: {plural(erasedNow(outcome), 'event')} erased
        </h2>
        <Outcome reference={reference} outcome={outcome} />
        <div class="toolbar">
          <button class="primary" disabled={busy} onClick={save}>
            Download receipt
          </button>
          {proof ? (
            <button onClick={() => download('erasure-receipt.tlog-proof', [proof])}>
              Download signed proof
            </button>
          ) : (
            <span class="muted hint">
              The receipt is unsigned, because the server has no signing key.
            </span>
          )}
        </div>
      </section>
      <RemovalProgress reference={reference} />
      {proof && <SaveStatement reference={reference} />}
    </>
  );
}

/** Files an erasure request, and then shows its receipt and follows it. */

import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { download } from '../download.js';
import { RequestCard } from '../erasure/card.js';
import { Filing } from '../erasure/filing.js';
import { type Call, Outcome, erasedNow, useUnnotified } from '../erasure/outcome.js';
import { plural, visible } from '../format.js';
import { Field, Form } from '../ui/parts.js';
import type { SubjectList } from './list.js';

/** The reference outlives a correction of the subjects, after which the dry run is repeated. */
export function Erasure({ list }: { list: SubjectList }): VNode {
  const [reference, setReference] = useState('');
  const [previews, setPreviews] = useState(0);
  const [filed, setFiled] = useState<Call>();
  useLayoutEffect(() => setFiled(undefined), [list.subjects]);
  const edit = (value: string): void => {
    setPreviews(0);
    setReference(value);
  };
  if (filed) return <Filed {...filed} />;
  return (
    <>
      <Form onSubmit={() => setPreviews(previews + 1)}>
        <Field
          label="Reference"
          value={reference}
          onValue={edit}
          placeholder="Ticket number"
          required
        />
        <button class="primary">Preview erasure</button>
        <span class="muted hint">The reference is permanent, so it must not name a person.</span>
      </Form>
      {previews > 0 && (
        <section class="card stack" aria-label="Dry run">
          <Filing
            key={previews}
            reference={reference}
            list={list}
            onDone={(outcome) => setFiled({ reference, outcome })}
          />
        </section>
      )}
    </>
  );
}

function Filed({ reference, outcome }: Call): VNode {
  const { rights } = useSession();
  const [suggestion] = outcome.subjects.flatMap(({ similar }) => similar);
  return (
    <>
      <Receipt reference={reference} outcome={outcome} />
      {rights.may.audit && <RequestCard of={{ reference }} suggestion={suggestion} />}
    </>
  );
}

function Receipt({ reference, outcome }: Call): VNode {
  const { proof, ...counts } = outcome.receipt;
  const { busy, value: unnotified = null } = useUnnotified({ reference, outcome });
  const card = useRef<HTMLElement>(null);
  useLayoutEffect(() => card.current?.focus(), []);
  const save = (): void =>
    download('erasure-receipt.json', [
      JSON.stringify({ reference, ...counts, unnotified }, null, 2),
    ]);
  return (
    <section class="card stack" aria-label="Receipt" ref={card} tabIndex={-1}>
      <h2>
        Receipt for {visible(reference)}: {plural(erasedNow(outcome), 'event')} erased
      </h2>
      <small>The receipt describes the moment of filing, and does not change.</small>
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
  );
}

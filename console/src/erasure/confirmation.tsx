/** The only way in which the console erases: a dry run, and then a typed confirmation. */

import type { ErasureOutcome } from '@kimberlite/wasm';
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { plural, visible } from '../format.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Failure, Field, Form, Loaded } from '../ui/parts.js';
import { erasedNow } from './outcome.js';

const TIMEOUT_MS = 600_000;

interface Options {
  timeoutMs: number;
  dryRun?: boolean;
  signal?: AbortSignal;
}

/** Omits the position and the count of audit records, which every dry run changes. */
function effect(outcome: ErasureOutcome): string {
  const { receipt, subjects, heldMentions, newEvents, unconfirmed } = outcome;
  const { erased, kept, ranges, keptRanges } = receipt;
  const findings = { subjects, heldMentions, newEvents, unconfirmed };
  return JSON.stringify({ erased, kept, ranges, keptRanges, findings });
}

/** Change its `key` whenever `call` would erase something else. */
export function Confirmation(props: {
  call: (options: Options) => Promise<ErasureOutcome>;
  /** What the user must type, and its name. */
  typed: readonly [name: string, text: string];
  button: (preview: ErasureOutcome) => string;
  onDone: (outcome: ErasureOutcome) => void;
  children: (preview: ErasureOutcome) => ComponentChildren;
}): VNode {
  const { call, button, onDone } = props;
  const [name, expected] = props.typed;
  const [typed, setTyped] = useState('');
  const [changed, setChanged] = useState<ErasureOutcome>();
  const dryRun = (signal: AbortSignal): Promise<ErasureOutcome> =>
    call({ timeoutMs: TIMEOUT_MS, dryRun: true, signal });
  const first = useLoad(dryRun, []);
  const applying = useAction();
  const apply = async (preview: ErasureOutcome, signal: AbortSignal): Promise<void> => {
    const current = await dryRun(signal);
    if (effect(current) !== effect(preview)) {
      setChanged(current);
      setTyped('');
      return;
    }
    // No signal is passed, because leaving the screen must not interrupt an erasure.
    onDone(await call({ timeoutMs: TIMEOUT_MS }));
  };
  return (
    <Loaded from={changed ? { busy: false, value: changed } : first}>
      {(preview) => (
        <>
          <h2 aria-live="polite">Dry run: {plural(erasedNow(preview), 'event')} would be erased</h2>
          {props.children(preview)}
          {changed && !applying.busy && !applying.error && (
            <p class="notice warn" role="alert">
              Nothing was done, because the events or their protection have changed. Check this new
              preview, and confirm again.
            </p>
          )}
          <Form onSubmit={() => applying.run((signal) => apply(preview, signal))}>
            <Field label={`Type the ${name} to confirm`} value={typed} onValue={setTyped} />
            <button class="danger" disabled={typed !== visible(expected)} aria-busy={applying.busy}>
              {button(preview)}
            </button>
            <span class="muted hint">This cannot be undone.</span>
          </Form>
          <Failure error={applying.error} />
          {applying.error && <p>Health shows what the database has done. It is safe to retry.</p>}
        </>
      )}
    </Loaded>
  );
}

/** One erasure request: its stage, its remaining steps, and finally its statement. */

import type { Client, MemberRemoval } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { count, size, visible } from '../format.js';
import { asError, useAction, useLoad, usePolling } from '../ui/hooks.js';
import { Facts, Failure, Loaded, Title } from '../ui/parts.js';
import { type Decision, DecisionDialog } from './decision.js';
import { type ErasureRequest, type RequestKey, loadRequest } from './request.js';
import { Stage } from './stage.js';
import { SaveStatement } from './statement.js';
import { ACTIONS, type Action, stepsOf } from './steps.js';

/** The database rejects `removalStatus` for a request with one of these blockers. */
const UNFINISHED = ['erasing', 'interrupted'];

interface Members {
  members?: readonly MemberRemoval[];
  error?: Error;
}

/** Loads the progress of compaction. A failure is returned, because it must not hide the stage. */
async function loadMembers(
  client: Client,
  { reference, blockers }: ErasureRequest,
  signal: AbortSignal,
): Promise<Members> {
  const kinds = blockers.map(({ blocker }) => blocker);
  const isFinished = !kinds.some((kind) => UNFINISHED.includes(kind));
  if (reference === null || !isFinished || !kinds.includes('member')) return {};
  return client
    .removalStatus({ reference, signal })
    .catch((error: unknown) => ({ error: asError(error) }));
}

function Compaction({ name, obstacle, doneBytes, totalBytes }: MemberRemoval): VNode | null {
  const who = visible(name || 'The server');
  if (obstacle) return <p class="notice bad">{`${who} cannot compact: ${visible(obstacle)}`}</p>;
  if (totalBytes === 0) return null;
  return <p class="muted">{`${who} has compacted ${size(doneBytes)} of ${size(totalBytes)}.`}</p>;
}

function Steps(props: { request: ErasureRequest; onAction: (action: Action) => void }): VNode {
  const { request, onAction } = props;
  const { may } = useSession().rights;
  const isAllowed = (action: Action): boolean =>
    action === 'compact' ? may.compact : may.erase && request.reference !== null;
  return (
    <ul class="steps" aria-label="Steps">
      {stepsOf(request.blockers).map(({ sentence, action }) => (
        <li key={action ?? sentence}>
          <p>{visible(sentence)}</p>
          {action && isAllowed(action) && (
            <button onClick={() => onAction(action)}>
              {action === 'compact' ? ACTIONS[action] : `${ACTIONS[action]}…`}
            </button>
          )}
        </li>
      ))}
    </ul>
  );
}

/** Follows a request until it is complete. Change its `key` with the request. */
export function RequestCard(props: {
  of: RequestKey;
  /** A change reloads it. */
  round?: number;
  suggestion?: string | undefined;
  /** Called when the stage or the counts have changed. */
  onChange?: () => void;
}): VNode {
  const { of, round, suggestion, onChange } = props;
  const { reference } = of;
  const { client, rights } = useSession();
  const [decision, setDecision] = useState<Decision>();
  const status = useLoad(
    async (signal) => {
      const request = await loadRequest(client, of, signal);
      const progress = rights.may.seeRemovals ? await loadMembers(client, request, signal) : {};
      return { request, progress };
    },
    [round],
  );
  const { stage, erased, kept } = status.value?.request ?? {};
  usePolling(status, stage !== 'complete');
  useEffect(() => {
    if (stage !== undefined) onChange?.();
  }, [stage, erased, kept]);
  const card = useRef<HTMLElement>(null);
  // In Health, it opens below the list, which may be outside the window.
  useEffect(() => {
    if (onChange) card.current?.scrollIntoView({ block: 'nearest' });
  }, [stage === undefined]);
  const compaction = useAction();
  const compact = async (): Promise<void> => {
    await client.removalStatus({ compact: true });
    status.reload();
  };
  const onAction = (action: Action): void =>
    action === 'compact' ? compaction.run(compact) : setDecision(action);
  const close = (): void => {
    setDecision(undefined);
    status.reload();
  };
  return (
    <section class="card stack" aria-label="Request" ref={card}>
      <Title of={status}>Request {visible(reference ?? 'without a reference')}</Title>
      <Loaded from={status} isPolled>
        {({ request, progress }) => (
          <>
            <Stage stage={request.stage} />
            <Facts
              of={{
                'Erased events': count(request.erased),
                'Kept events': count(request.kept),
                'Readers whose copies you must delete': (
                  JSON.parse(request.unnotified) as string[]
                ).join(', '),
              }}
            />
            <Steps request={request} onAction={onAction} />
            {progress.members?.map((member) => (
              <Compaction {...member} />
            ))}
            <Failure error={progress.error} />
            {stage === 'complete' && reference && <SaveStatement reference={reference} />}
          </>
        )}
      </Loaded>
      <Failure error={compaction.error} />
      {decision && reference && (
        <DecisionDialog {...{ reference, decision, suggestion }} onDone={close} onClose={close} />
      )}
    </section>
  );
}

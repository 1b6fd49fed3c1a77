/** The open and the complete erasure requests, and the details of one. */

import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { count, time, visible } from '../format.js';
import { useChoice } from '../routes.js';
import { useLoad } from '../ui/hooks.js';
import { Loaded, Title } from '../ui/parts.js';
import { type Column, ListTable } from '../ui/table.js';
import { RequestCard } from './card.js';
import { type ErasureRequest, type RequestKey, loadRequests } from './request.js';
import { StageBadge } from './stage.js';

const COLUMNS: Column<ErasureRequest>[] = [
  ['Requested (UTC)', (request) => time(request.requested)],
  ['Stage', (request) => <StageBadge stage={request.stage} />],
  ['Erased', (request) => count(request.erased), 'number'],
  ['Kept', (request) => count(request.kept), 'number'],
];

/** `onChange` must start a new round. */
export function Erasures({ round, onChange }: { round: number; onChange: () => void }): VNode {
  const { client } = useSession();
  const [selected, select] = useChoice<RequestKey | undefined>('request', undefined);
  const requests = useLoad((signal) => loadRequests(client, signal), [round]);
  const referenceCell = ({ reference, hash }: ErasureRequest): VNode => (
    <button
      key={hash}
      class="link"
      aria-expanded={hash === selected?.hash}
      onClick={() => select(hash === selected?.hash ? undefined : { reference, hash })}
    >
      {visible(reference ?? 'Unknown')}
    </button>
  );
  const columns: Column<ErasureRequest>[] = [['Reference', referenceCell], ...COLUMNS];
  const complete = requests.value?.filter(({ stage }) => stage === 'complete').reverse() ?? [];
  return (
    <section class="stack" aria-label="Erasure requests">
      <Title of={requests}>Open erasure requests</Title>
      <Loaded from={requests}>
        {(all) => (
          <ListTable
            label="Open erasure requests"
            columns={columns}
            rows={all.filter(({ stage }) => stage !== 'complete')}
            empty="No erasure request is open."
          />
        )}
      </Loaded>
      {selected && (
        <RequestCard key={selected.hash} of={selected} round={round} onChange={onChange} />
      )}
      {complete.length > 0 && (
        <>
          <Title of={requests}>Complete erasure requests</Title>
          <Loaded from={requests}>
            {() => (
              <ListTable
                label="Complete erasure requests"
                columns={columns}
                rows={complete}
                empty=""
              />
            )}
          </Loaded>
        </>
      )}
    </section>
  );
}

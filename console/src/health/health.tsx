import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { Erasures } from '../erasure/list.js';
import { Readers } from './readers.js';
import { Compaction } from './removal.js';
import { Server, useServerStatus } from './server.js';
import { Verification } from './verification.js';

export function Health(): VNode {
  const { rights } = useSession();
  const [round, setRound] = useState(0);
  const refresh = (): void => setRound((last) => last + 1);
  const status = useServerStatus(round);
  const isUnreachable = status.failure !== undefined;
  const wasUnreachable = useRef(false);
  useEffect(() => {
    if (wasUnreachable.current && !isUnreachable) refresh();
    wasUnreachable.current = isUnreachable;
  }, [isUnreachable]);
  return (
    <>
      <div class="heading">
        <h1>Health</h1>
        <button onClick={refresh}>Refresh</button>
      </div>
      {status.failure && (
        <div class="notice bad sticky" role="alert">
          <strong>The server is unreachable, so the values below may be outdated.</strong>
          <p>{status.failure.message}</p>
        </div>
      )}
      <div class={isUnreachable ? 'stack outdated' : 'stack'}>
        <Server {...status} />
        {rights.may.audit && <Erasures round={round} onChange={refresh} />}
        <Readers round={round} onChange={refresh} />
        <Verification hasAudit={rights.may.audit} />
        {rights.may.seeRemovals && <Compaction round={round} onChange={refresh} />}
      </div>
    </>
  );
}

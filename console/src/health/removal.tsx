import type { MemberRemoval } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { size } from '../format.js';
import { useAction, useLoad, usePolling } from '../ui/hooks.js';
import { Facts, Failure, Loaded, Title } from '../ui/parts.js';

function progress({ isRemoved, obstacle, doneBytes, totalBytes }: MemberRemoval): string {
  if (isRemoved) return 'No compaction is pending';
  if (obstacle) return `Blocked: ${obstacle}`;
  if (totalBytes > 0) return `Compacting: ${size(doneBytes)} of ${size(totalBytes)}`;
  return 'Erased or expired events may be in the files until the next compaction';
}

/**
 * Shows whether every removal has reached the disks and the backup. That says nothing about the
 * events which a request has kept. `onChange` must start a new round.
 */
export function Compaction({ round, onChange }: { round: number; onChange: () => void }): VNode {
  const { client, rights } = useSession();
  const status = useLoad((signal) => client.removalStatus({ signal }), [round]);
  usePolling(status, status.value?.isRemoved === false);
  // The end of a compaction can complete requests.
  const wasPending = useRef(false);
  useEffect(() => {
    const isRemoved = status.value?.isRemoved;
    if (isRemoved && wasPending.current) onChange();
    wasPending.current = isRemoved === false;
  }, [status.value?.isRemoved]);
  const compaction = useAction();
  const compact = async (): Promise<void> => {
    await client.removalStatus({ compact: true });
    onChange();
  };
  return (
    <section class="card stack" aria-label="Compaction">
      <Title of={status}>Compaction</Title>
      <Loaded from={status} isPolled>
        {({ position, members, isRemoved, isBackedUp, isExpirySuspended }) => (
          <>
            {isExpirySuspended && (
              <p class="notice warn">
                Expiry is suspended after a restore or a jump in time. Run{' '}
                <code>kimberlite clock</code> for the cause and the remedy.
              </p>
            )}
            {position === 0 ? (
              <p class="muted">No events have been erased or have expired.</p>
            ) : (
              <Facts
                of={{
                  ...Object.fromEntries(members.map((m) => [m.name || 'Server', progress(m)])),
                  Backup: isBackedUp
                    ? 'Has recorded all removals; older generations may still contain the events'
                    : 'No backup has recorded the newest removal yet',
                }}
              />
            )}
            {!isRemoved && rights.may.compact && (
              <div class="toolbar">
                <button aria-busy={compaction.busy} onClick={() => compaction.run(compact)}>
                  Compact all removals
                </button>
              </div>
            )}
          </>
        )}
      </Loaded>
      <Failure error={compaction.error} />
    </section>
  );
}

import type { MemberRemoval } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { size } from '../format.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Facts, Failure, Loaded } from '../ui/parts.js';

const POLL_INTERVAL_MS = 2000;

function progress({ isRemoved, obstacle, doneBytes, totalBytes }: MemberRemoval): string {
  if (isRemoved) return 'Removed from the files';
  if (obstacle) return `Blocked: ${obstacle}`;
  if (totalBytes > 0) return `Compacting: ${size(doneBytes)} of ${size(totalBytes)}`;
  return 'Unreadable, but still in the files until the next compaction';
}

/** Shows whether one erasure, or every removal, has reached the disks and the backup. */
export function RemovalProgress({ reference }: { reference?: string }): VNode {
  const { client, rights } = useSession();
  const status = useLoad(
    async (signal) => ({
      ...(await client.removalStatus({ reference, signal })),
      readers: reference ? (await client.pendingReaders(reference, { signal })).readers : [],
    }),
    [reference],
  );
  const compaction = useAction();
  useEffect(() => {
    if (status.value?.isRemoved !== false && !status.value?.readers.length) return undefined;
    const timer = setTimeout(status.reload, POLL_INTERVAL_MS);
    return () => clearTimeout(timer);
  }, [status.value]);
  const compact = async (): Promise<void> => {
    await client.removalStatus({ reference, compact: true });
    status.reload();
  };
  return (
    <section class="card stack">
      <h2>Removed events</h2>
      <Loaded from={{ ...status, busy: status.busy && !status.value }}>
        {({ position, members, isRemoved, isBackedUp, isExpirySuspended, readers }) => (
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
                  'Readers that have yet to delete their copies': readers.join(', '),
                  Backup: isBackedUp
                    ? 'Has recorded the removal; older generations may still contain the events'
                    : 'No backup has recorded the removal yet',
                }}
              />
            )}
            {!isRemoved && rights.may.compact && (
              <div class="toolbar">
                <button aria-busy={compaction.busy} onClick={() => compaction.run(compact)}>
                  Compact now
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

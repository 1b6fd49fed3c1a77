import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { download } from '../download.js';
import { plural } from '../format.js';
import { attest } from '../reports.js';
import { useAction } from '../ui/hooks.js';
import { Failure } from '../ui/parts.js';

const WITHOUT_SUBJECT = "SELECT data ->> 'without_subject' AS events FROM _audit WHERE id = ?";

/** Saves the signed statement of a complete request, and shows what it cannot cover. */
export function SaveStatement({ reference }: { reference: string }): VNode {
  const { client } = useSession();
  const saving = useAction<number>();
  const save = async (signal: AbortSignal): Promise<number> => {
    // Without a signing key, this fails before the statement is recorded.
    await client.signedCheckpoint({ signal });
    const { id, proof } = await attest(client, 'erasure', reference, signal);
    const [row] = await client.query<{ events: number | null }>(WITHOUT_SUBJECT, [id], { signal });
    download('erasure-statement.tlog-proof', [proof]);
    return row?.events ?? 0;
  };
  const withoutSubject = saving.value ?? 0;
  return (
    <>
      <div class="toolbar">
        <button aria-busy={saving.busy} onClick={() => saving.run(save)}>
          Download signed statement
        </button>
      </div>
      {withoutSubject > 0 && (
        <p class="notice warn" role="alert">
          The statement counts {plural(withoutSubject, 'event')} without a subject in PHI streams.
          No search can find such events, so check that none is about this person.
        </p>
      )}
      <Failure error={saving.error} />
    </>
  );
}

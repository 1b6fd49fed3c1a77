import { type Client, type StreamId, StreamNotFoundError } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { plural, visible } from '../format.js';
import { IS_READABLE } from '../streams/reads.js';
import { useAction } from '../ui/hooks.js';
import { AsOf, Failure } from '../ui/parts.js';

interface Stream {
  id: StreamId;
  name: string;
}

const STREAMS = `SELECT id, name FROM _streams WHERE id > ? AND ${IS_READABLE} ORDER BY id LIMIT 1000`;
const TIMEOUT_MS = 600_000;

async function* allStreams(
  client: Client,
  hasAudit: boolean,
  signal: AbortSignal,
): AsyncGenerator<Stream> {
  for (let after: number | undefined = 0; after !== undefined;) {
    const page: Stream[] = await client.query<Stream>(STREAMS, [after], { signal });
    yield* page;
    after = page.at(-1)?.id;
  }
  if (hasAudit)
    yield { id: (await client.streamInfo('_audit', { signal })).streamId, name: '_audit' };
}

/** A stream can be deleted after it was listed. */
function unlessDeleted(error: unknown): undefined {
  if (!(error instanceof StreamNotFoundError)) throw error;
}

/** Has the server verify the hash chain of every stream that the user can see. */
export function Verification({ hasAudit }: { hasAudit: boolean }): VNode {
  const { client } = useSession();
  const [progress, setProgress] = useState('');
  const check = useAction<true>();
  const verify = async (signal: AbortSignal): Promise<true> => {
    let [streams, events] = [0, 0];
    const report = (): void =>
      setProgress(`${plural(events, 'event')} in ${plural(streams, 'stream')}`);
    report();
    for await (const { id, name } of allStreams(client, hasAudit, signal)) {
      const result = await client
        .verify(id, { signal, timeoutMs: TIMEOUT_MS })
        .catch(unlessDeleted);
      if (result === undefined) continue;
      if (!result.valid) {
        const place = `${visible(name)} at offset ${result.firstBadOffset ?? result.count}`;
        throw new Error(`The hash chain is broken in ${place}. Later streams were not verified.`);
      }
      streams += 1;
      events += result.count;
      report();
    }
    return true;
  };
  return (
    <section class="card stack">
      <div class="heading">
        <h2>Verification</h2>
        <button onClick={check.busy ? check.reset : () => check.run(verify)}>
          {check.busy ? 'Cancel' : 'Verify streams'}
        </button>
      </div>
      {check.value ? (
        <p class="notice good" role="status">
          The hash chains are intact: {progress}.
          <AsOf ms={check.loadedMs} />
        </p>
      ) : (
        <p class="muted">
          {check.busy
            ? `Verified ${progress}…`
            : 'The server recomputes the hash chain of each stream that you may verify.'}
        </p>
      )}
      <Failure error={check.error} />
    </section>
  );
}

/** One event: its table cells, its details and its proof. */

import {
  type IssuedProof,
  type StreamEvent,
  type StreamId,
  SystemEventType,
} from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { download } from '../download.js';
import { bytesText, exactTime, indented, plural, size, visible } from '../format.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Dialog, Facts, Failure, Loaded } from '../ui/parts.js';

export const PREVIEW_BYTES = 200;
export const DETAIL_BYTES = 64_000;

export interface EventAddress {
  readonly stream: string;
  readonly offset: number;
}

export function OpenEvent(props: EventAddress & { onOpen: (event: EventAddress) => void }): VNode {
  const { stream, offset, onOpen } = props;
  return (
    <button
      class="link"
      aria-label={`View event ${offset} of ${stream}`}
      onClick={() => onOpen({ stream, offset })}
    >
      View
    </button>
  );
}

export function EventDialog({
  stream,
  offset,
  onClose,
}: EventAddress & { onClose: () => void }): VNode {
  const { client } = useSession();
  const found = useLoad(
    async (signal) => {
      const { streamId } = await client.streamInfo(stream, { signal });
      // Unlike a plain read, a backwards read returns the writer.
      const options = { backwards: true, beforeOffset: offset + 1, maxEvents: 1, signal };
      const [event] = await client.read(streamId, options);
      if (event === undefined) throw new Error('This event has expired.');
      return { streamId, event };
    },
    [stream, offset],
  );
  return (
    <Dialog title={`Event ${offset} of ${visible(stream)}`} onClose={onClose}>
      <Loaded from={found}>
        {({ streamId, event }) =>
          event.type === SystemEventType.Erased ? (
            <p class="empty">This event was erased.</p>
          ) : (
            <>
              <Details event={event} />
              <Downloads streamId={streamId} event={event} />
            </>
          )
        }
      </Loaded>
    </Dialog>
  );
}

function Downloads({ streamId, event }: { streamId: StreamId; event: StreamEvent }): VNode {
  const { client, role, rights } = useSession();
  const proving = useAction<IssuedProof>();
  const file = `event-${streamId}-${event.offset}`;
  const save = ({ proof }: IssuedProof): void => download(`${file}.tlog-proof`, [proof]);
  const prove = async (signal: AbortSignal): Promise<IssuedProof> => {
    // Only signed events have proofs. Other roles depend on an earlier signature.
    if (role === 'Admin' && rights.may.sign) await client.signedCheckpoint({ signal });
    const proof = await client.issueProof(streamId, event.offset, { signal });
    if (proof.otherSubjects === 0) save(proof);
    return proof;
  };
  const issued = proving.value;
  return (
    <>
      <div class="toolbar">
        <button class="primary" aria-busy={proving.busy} onClick={() => proving.run(prove)}>
          Download proof
        </button>
        <button onClick={() => download(`${file}.bin`, [new Uint8Array(event.data)])}>
          Download data
        </button>
      </div>
      {issued && issued.otherSubjects > 0 ? (
        <div class="notice warn heading" role="alert">
          <p>
            This proof also discloses {plural(issued.otherEvents, 'other event')}, about up to{' '}
            {plural(issued.otherSubjects, 'other subject')}.
          </p>
          <button class="danger" onClick={() => save(issued)}>
            Download anyway
          </button>
        </div>
      ) : (
        <p class="muted">
          A proof shows that this event is part of the signed history. It contains the event’s whole
          block; you are asked first if that includes other subjects.
        </p>
      )}
      <Failure error={proving.error} />
    </>
  );
}

function Details({ event }: { event: StreamEvent }): VNode {
  const cut = event.data.length > DETAIL_BYTES ? ` (showing the first ${size(DETAIL_BYTES)})` : '';
  return (
    <>
      <Facts
        of={{
          Type: event.type,
          Subject: event.subject,
          'Event ID': event.eventId,
          Occurred: event.timeNs === undefined ? null : exactTime(event.timeNs),
          Recorded: exactTime(event.timestampNs),
          Position: event.position?.toString(),
          'Written by': event.writtenBy,
          'Acting for': event.actingFor,
          Purpose: event.purpose,
          Metadata: event.metadataJson,
          Size: size(event.data.length) + cut,
        }}
      />
      <pre tabIndex={0}>{visible(indented(bytesText(event.data, DETAIL_BYTES)))}</pre>
    </>
  );
}

/** One event: its table cells, its details and its proof. */

import {
  ErrorReason,
  KimberliteError,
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
  const proving = useAction();
  const file = `event-${streamId}-${event.offset}`;
  const prove = (allowOtherSubjects: boolean): void =>
    proving.run(async (signal) => {
      // Only signed events have proofs. Other roles depend on an earlier signature.
      if (role === 'Admin' && rights.may.sign) await client.signedCheckpoint({ signal });
      const proof = await client.prove(streamId, event.offset, { allowOtherSubjects, signal });
      download(`${file}.tlog-proof`, [proof]);
    });
  const { error } = proving;
  const isShared = error instanceof KimberliteError && error.reason === ErrorReason.OtherSubjects;
  return (
    <>
      <div class="toolbar">
        <button class="primary" aria-busy={proving.busy} onClick={() => prove(false)}>
          Download proof
        </button>
        <button onClick={() => download(`${file}.bin`, [new Uint8Array(event.data)])}>
          Download data
        </button>
      </div>
      {isShared ? (
        <div class="notice warn heading" role="alert">
          <p>
            This proof would also disclose {plural(Number(error.value), 'other event')}, which may
            be about other subjects.
          </p>
          <button class="danger" onClick={() => prove(true)}>
            Download anyway
          </button>
        </div>
      ) : (
        <p class="muted">
          A proof shows that this event is part of the signed history. It contains the event’s whole
          block; you are asked first if that includes other subjects.
        </p>
      )}
      <Failure error={isShared ? undefined : error} />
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

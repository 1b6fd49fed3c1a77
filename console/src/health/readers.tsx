/** Named readers and worker groups: their lag, and the details of one. */

import type { GroupStatus, PartitionStatus, ReaderInfo } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { count, duration, visible } from '../format.js';
import { useChoice } from '../routes.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { AsOf, Badge, Dialog, Facts, Failure, Field, Form, Loaded, Title } from '../ui/parts.js';
import { type Column, ListTable } from '../ui/table.js';
import { ParkedEvents } from './parked.js';

const COLUMNS: Column<ReaderInfo>[] = [
  ['Principal', (reader) => reader.principal],
  [
    'State',
    ({ isActive }) => (
      <Badge tone={isActive ? 'good' : 'plain'}>{isActive ? 'Active' : 'Idle'}</Badge>
    ),
  ],
  ['Events behind', (reader) => count(reader.lagEvents), 'number'],
  ['Time behind', (reader) => duration(reader.lagMs), 'number'],
  ['Parked', (reader) => <ParkedCount key={reader.name} reader={reader} />, 'number'],
];

const PARTITIONS: Column<PartitionStatus>[] = [
  ['Partition', (row) => row.partition],
  ['Worker', (row) => row.worker || <span class="muted">Unassigned</span>],
  ['Position', (row) => count(row.position), 'number'],
  ['Time behind', (row) => duration(row.lagMs), 'number'],
];

/** `onChange` must start a new round. */
export function Readers({ round, onChange }: { round: number; onChange: () => void }): VNode {
  const { client } = useSession();
  const [selected, select] = useChoice<string | undefined>('reader', undefined);
  const readers = useLoad(
    async (signal) => (await client.readers({ signal })).sort((a, b) => b.lagMs - a.lagMs),
    [round],
  );
  const nameCell = ({ name }: ReaderInfo): VNode => (
    <button
      class="link"
      aria-expanded={name === selected}
      onClick={() => select(name === selected ? undefined : name)}
    >
      {visible(name)}
    </button>
  );
  const reader = readers.value?.find(({ name }) => name === selected);
  return (
    <section class="stack" aria-label="Readers">
      <Title of={readers}>Named readers and worker groups</Title>
      <Loaded from={readers}>
        {(rows) => (
          <ListTable
            label="Named readers"
            columns={[['Name', nameCell], ...COLUMNS]}
            rows={rows}
            empty="There are no named readers."
          />
        )}
      </Loaded>
      {reader && <Details key={reader.name} reader={reader} onChange={onChange} />}
    </section>
  );
}

/** Each cell loads its own count, so that only the visible readers are described. */
function ParkedCount({ reader }: { reader: ReaderInfo }): VNode | null {
  const { client } = useSession();
  const { value, error } = useLoad(
    (signal) => client.groupStatus(reader.name, { signal }),
    [reader],
  );
  if (error) return <>Unknown</>;
  if (!value?.partitions.length) return null;
  const { length } = value.parked;
  return <Badge tone={length > 0 ? 'warn' : 'plain'}>{count(length)}</Badge>;
}

function Details({ reader, onChange }: { reader: ReaderInfo; onChange: () => void }): VNode {
  const { client, principal, role, rights } = useSession();
  const status = useLoad((signal) => client.groupStatus(reader.name, { signal }), [reader]);
  const mayChange = rights.may.read && (role === 'Admin' || principal === reader.principal);
  const card = useRef<HTMLElement>(null);
  // It opens below the list, which may be outside the window.
  useEffect(() => {
    card.current?.scrollIntoView({ block: 'nearest' });
  }, [status.value === undefined]);
  const ofGroup = (group: GroupStatus): VNode => (
    <>
      <ParkedEvents group={group} onChange={mayChange ? onChange : undefined} />
      <h3>Partitions</h3>
      <ListTable label="Partitions" columns={PARTITIONS} rows={group.partitions} empty="" />
    </>
  );
  return (
    <section class="card stack" ref={card}>
      <div class="heading">
        <h2>{visible(reader.name)}</h2>
        {mayChange && <Rewind name={reader.name} onChange={onChange} />}
      </div>
      <Loaded from={status}>
        {(group) => (
          <>
            <AsOf ms={status.loadedMs} />
            <Facts
              of={{
                Position: count(reader.place.position),
                Workers: group.partitions.length > 0 ? count(group.workers) : null,
                'Removal notices': group.removalNotices ? 'Yes; erasures wait for it' : 'No',
              }}
            />
            {group.partitions.length > 0 && ofGroup(group)}
          </>
        )}
      </Loaded>
    </section>
  );
}

function Rewind({ name, onChange }: { name: string; onChange: () => void }): VNode {
  const { client } = useSession();
  const [position, setPosition] = useState<string>();
  const change = useAction();
  const rewind = async (): Promise<void> => {
    await client.rewindReader(name, { toPosition: Number(position) });
    setPosition(undefined);
    onChange();
  };
  return (
    <>
      <button onClick={() => setPosition('')}>Rewind…</button>
      {position !== undefined && (
        <Dialog title={`Rewind ${visible(name)}?`} onClose={() => setPosition(undefined)}>
          <p>It will handle all events from this position again, and cannot be moved forward.</p>
          <Form onSubmit={() => change.run(rewind)}>
            <Field
              label="Position"
              value={position}
              onValue={setPosition}
              placeholder="0 for all events"
              pattern="\d+"
              required
            />
            <button class="danger" aria-busy={change.busy}>
              Rewind
            </button>
          </Form>
          <Failure error={change.error} />
        </Dialog>
      )}
    </>
  );
}

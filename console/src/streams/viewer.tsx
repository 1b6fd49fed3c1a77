/** A stream's events: history with filters, and the live tail. */

import {
  type StreamEvent,
  type StreamId,
  SubscriptionState,
  SystemEventType,
} from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { time, visible } from '../format.js';
import { useChoice } from '../routes.js';
import { useLoad } from '../ui/hooks.js';
import { Badge, Failure, Field, Form, Link, Loaded, Tabs } from '../ui/parts.js';
import { ALL_TIMES, PeriodFields } from '../ui/period.js';
import { type Column, PAGE_ROWS, PagedTable, Table } from '../ui/table.js';
import { type EventAddress, EventDialog, OpenEvent } from './event.js';
import { fieldColumns } from './fields.js';
import { type Filter, readHistory } from './history.js';
import { tail } from './reads.js';

const VIEWS = ['History', 'Live tail'] as const;
const NO_FILTER = { type: '', subject: '', offset: '', ...ALL_TIMES, round: 0 };

interface ViewProps {
  stream: StreamId;
  columns: (events: readonly StreamEvent[]) => Column<StreamEvent>[];
}

export function StreamViewer({ name }: { name: string }): VNode {
  const { client } = useSession();
  const [view, setView] = useChoice<(typeof VIEWS)[number]>('view', 'History');
  const [opened, setOpened] = useState<EventAddress>();
  const info = useLoad((signal) => client.streamInfo(name, { signal }), [name]);
  const columns: ViewProps['columns'] = (events) => [
    ['Offset', (event) => event.offset, 'number'],
    ['Recorded (UTC)', (event) => time(Math.floor(event.timestamp.getTime() / 1000))],
    [
      'Type',
      ({ type }) => (type === SystemEventType.Erased ? <Badge tone="plain">Erased</Badge> : type),
    ],
    ['Subject', ({ subject }) => subject && <Link section="subjects" name={subject} />],
    ...fieldColumns(events),
    [
      'Details',
      (event) => <OpenEvent stream={name} offset={event.offset} onOpen={setOpened} />,
      'pinned',
    ],
  ];
  const View = view === 'History' ? History : LiveTail;
  return (
    <>
      <h1>
        <small>Stream</small>
        {visible(name)}
      </h1>
      <Tabs label="Views" options={VIEWS} value={view} onValue={setView} />
      <Loaded from={info}>{({ streamId }) => <View stream={streamId} columns={columns} />}</Loaded>
      {opened && <EventDialog {...opened} onClose={() => setOpened(undefined)} />}
    </>
  );
}

function History({ stream, columns }: ViewProps): VNode {
  const { client } = useSession();
  const [filter, setFilter] = useChoice('filter', NO_FILTER);
  const [form, setForm] = useState(filter);
  const edit = (change: Partial<Filter>): void => setForm((last) => ({ ...last, ...change }));
  return (
    <>
      <Form
        class="toolbar filters"
        onSubmit={() => setFilter({ ...form, round: filter.round + 1 })}
      >
        <Field
          label="Type"
          value={form.type}
          onValue={(type) => edit({ type })}
          placeholder="Any"
        />
        <Field
          label="Subject"
          value={form.subject}
          onValue={(subject) => edit({ subject })}
          placeholder="Any"
        />
        <PeriodFields value={form} onChange={edit} />
        <Field
          label="Up to offset"
          value={form.offset}
          onValue={(offset) => edit({ offset })}
          placeholder="Newest"
          pattern="[0-9]*"
        />
        <button>Apply</button>
      </Form>
      <PagedTable
        key={filter.round}
        choice={`page of filter ${filter.round}`}
        label="Events"
        columns={columns}
        empty="No events found."
        keyOf={(event) => event.offset}
        load={(before, signal) => readHistory(client, stream, filter, before, signal)}
      />
    </>
  );
}

function LiveTail({ stream, columns }: ViewProps): VNode {
  const { client } = useSession();
  const [events, setEvents] = useState<readonly StreamEvent[]>([]);
  const [state, onState] = useState<SubscriptionState>(SubscriptionState.Disconnected);
  const { error } = useLoad(
    (signal) => tail(client, stream, { signal, onState }, setEvents),
    [stream],
  );
  if (error) return <Failure error={error} />;
  const isLive = state !== SubscriptionState.Disconnected;
  return (
    <>
      <p class="muted" role="status">
        <Badge tone={isLive ? 'good' : 'warn'}>{isLive ? 'Live' : 'Connecting'}</Badge> Showing up
        to {PAGE_ROWS} of the newest events.
      </p>
      <Table label="Events" columns={columns} empty="Waiting for events…" rows={events} />
    </>
  );
}

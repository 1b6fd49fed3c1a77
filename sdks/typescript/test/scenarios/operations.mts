/** The operations of scenarios, performed through this SDK, with the keys that a step may have. */

import {
  type AppendKey,
  Client,
  type ClientOptions,
  ClosedError,
  DataClass,
  type EventFilter,
  type FollowedEvent,
  type Moment,
  NamedReader,
  type NewEvent,
  type Page,
  type ParsedEvent,
  type RangeOptions,
  StreamId,
  type StreamEvent,
  type StreamFilter,
  type Subscription,
  SubscriptionState,
  type WriteOptions,
  fromCloudEvents,
  toCloudEvent,
} from '@kimberlite/client';
import { ADMIN_CALLS } from './generated-admin.mjs';
import {
  APPEND_OPTION_KEYS,
  READ_OPTION_KEYS,
  SUBSCRIBE_OPTION_KEYS,
  appendOptions,
  readOptions,
  subscribeOptions,
} from './generated-options.mjs';
import {
  type Json,
  type JsonObject,
  Named,
  ScenarioError,
  blob,
  cell,
  integer,
  numberOf,
  plain,
  textOf,
} from './values.mjs';
import { consume } from './workers.mjs';

const CLASS_NAMES = Object.keys(DataClass);
const NS_IN_MS = 1_000_000n;

/** The arguments of a step; missing ones have their defaults. */
export class Arguments {
  constructor(private readonly given: JsonObject) {}

  has(name: string): boolean {
    return name in this.given;
  }

  json(name: string): Json {
    return this.given[name] ?? null;
  }

  dataClass(name: string): DataClass | undefined {
    return this.has(name) ? dataClassOf(this.json(name)) : undefined;
  }

  text(name: string, missing: string): string {
    return this.has(name) ? textOf(this.json(name)) : missing;
  }

  number(name: string, missing: number): number | bigint;
  number(name: string): number | bigint | undefined;
  number(name: string, missing?: number): number | bigint | undefined {
    return this.has(name) ? numberOf(this.json(name)) : missing;
  }

  list(name: string): Json[] {
    const list = this.json(name);
    return Array.isArray(list) ? list : [];
  }

  /** Converts a list; undefined if the step does not give it. */
  optionalList<T>(name: string, convert: (value: Json) => T): T[] | undefined {
    return this.has(name) ? this.list(name).map(convert) : undefined;
  }

  get eventFilter(): EventFilter {
    return {
      types: this.optionalList('with_types', textOf),
      subjects: this.optionalList('with_subjects', textOf),
    };
  }

  get streamFilter(): StreamFilter {
    const dataClasses = this.optionalList('data_classes', dataClassOf);
    return { ...this.eventFilter, prefix: this.text('prefix', ''), dataClasses };
  }

  get from(): number | bigint | 'now' {
    return this.json('from_now') === true ? 'now' : this.number('from_position', 0);
  }

  get range(): RangeOptions {
    return {
      ...readOptions(this),
      ...this.eventFilter,
      fromOffset: this.number('from_offset'),
    };
  }

  get key(): AppendKey {
    return { producerId: this.number('producer_id', 0), sequence: this.number('sequence', 0) };
  }

  get call(): { timeoutMs: number | undefined } {
    return { timeoutMs: this.number('timeout_ms') as number | undefined };
  }
}

/** The events of an append: bytes alone, unless the step gives the event an attribute. */
function newEvents(given: Arguments): (Uint8Array | NewEvent)[] {
  return given.list('events').map((event, index) => {
    const data = plain(event) as Uint8Array;
    const attribute = <T,>(key: string, convert: (value: Json) => T): T | undefined => {
      const value = given.list(key)[index] ?? null;
      return value === null ? undefined : convert(value);
    };
    const attributes = {
      type: attribute('types', textOf),
      subject: attribute('subjects', textOf),
      eventId: attribute('event_ids', textOf),
      timeNs: attribute('times', (time) => BigInt(numberOf(time))),
      metadataJson: attribute('metadata', textOf),
    };
    const isPlain = Object.values(attributes).every((value) => value === undefined);
    return isPlain ? data : { data, ...attributes };
  });
}

function contentsOf(events: readonly ParsedEvent[]): JsonObject {
  return {
    count: events.length,
    events: events.map((event) => blob(event.data)),
    types: events.map((event) => event.type ?? null),
    subjects: events.map((event) => event.subject ?? null),
    event_ids: events.map((event) => event.eventId ?? null),
    times: events.map(({ timeNs }) => (timeNs === undefined ? null : integer(timeNs))),
    metadata: events.map((event) => event.metadataJson ?? null),
  };
}

function eventsResult(events: readonly StreamEvent[]): JsonObject {
  const followed = events.filter((event): event is FollowedEvent => event.stream !== undefined);
  return {
    ...contentsOf(events),
    streams: followed.map((event) => event.stream),
    positions: followed.map((event) => integer(event.position)),
    written_by: followed.map((event) => event.writtenBy ?? null),
    acting_for: followed.map((event) => event.actingFor ?? null),
    purposes: followed.map((event) => event.purpose ?? null),
    offsets: events.map((event) => integer(event.offset)),
    timestamps: events.map((event) => integer(event.timestampNs)),
  };
}

function pageResult(page: Page): JsonObject {
  return {
    ...eventsResult(page.events),
    resume_offset: page.resumeOffset,
    stream_end_offset: page.streamEndOffset,
  };
}

function stateOf({ state }: Subscription): Json {
  return Object.entries(SubscriptionState).find(([, value]) => value === state)?.[0] ?? null;
}

export interface Operation {
  readonly required?: readonly string[];
  readonly optional?: readonly string[];
  readonly run: (this: Operations, given: Arguments) => Promise<JsonObject>;
}

/** Performs the operations of one scenario, and keeps its clients, subscriptions and streams. */
export class Operations {
  readonly clients = new Named<Client>('there is no client');
  readonly subscriptions = new Named<Subscription>('there is no subscription');
  readonly streams = new Named<StreamId>('there is no stream');
  /** By subscription, the events that its last `next` gave. */
  readonly lastEvents = new Named<readonly StreamEvent[]>('nothing has come from');

  client(given: Arguments): Client {
    return this.clients.named(given.text('client', 'main'));
  }

  /** Returns a stream's id, given its name in this scenario or its number. */
  stream(given: Arguments): StreamId {
    return this.streamOf(given.json('stream'));
  }

  streamOf(stream: Json): StreamId {
    // The library accepts a bigint too, although the declared type does not.
    return typeof stream === 'string'
      ? this.streams.named(stream)
      : StreamId(numberOf(stream) as number);
  }

  writeOptions(given: Arguments): WriteOptions {
    const streams = given.list('condition_streams').map((stream) => this.streamOf(stream));
    return {
      ...appendOptions(given),
      key: given.has('producer_id') ? given.key : undefined,
      conditions: given.list('condition_subjects').map((subject, index) => ({
        subject: textOf(subject),
        sinceOffset: numberOf(given.list('condition_offsets')[index] ?? null),
        streamId: streams[index],
      })),
    };
  }

  /** Executes a step's operation. */
  async execute(name: string, keys: JsonObject): Promise<JsonObject> {
    const operation = Object.hasOwn(OPERATIONS, name) ? OPERATIONS[name] : undefined;
    if (operation === undefined) {
      throw new ScenarioError(`unknown operation ${name}`);
    }
    const { required = [], optional = [] } = operation;
    // An operation that ignored an argument would pass without testing it.
    const known = [...required, ...optional, 'client', 'timeout_ms'];
    const unknown = Object.keys(keys).find((key) => !known.includes(key));
    if (unknown !== undefined) {
      throw new ScenarioError(`${name} takes no ${unknown}`);
    }
    const missing = required.find((key) => !(key in keys));
    if (missing !== undefined) {
      throw new ScenarioError(`${name} needs ${missing}`);
    }
    return operation.run.call(this, new Arguments(keys));
  }

  async close(): Promise<void> {
    for (const subscription of this.subscriptions.values()) {
      subscription.close();
    }
    for (const client of this.clients.values()) {
      await client.disconnect();
    }
  }
}

function camel(name: string): string {
  return name.replace(/_(\w)/g, (_, letter: string) => letter.toUpperCase());
}

function dataClassOf(value: Json): DataClass {
  if (typeof value !== 'string') {
    return numberOf(value) as DataClass;
  }
  if (!CLASS_NAMES.includes(value)) {
    throw new ScenarioError(`there is no data class ${value}`);
  }
  return DataClass[value as keyof typeof DataClass];
}

const APPEND = ['stream', 'events'];
const ATTRIBUTES = ['types', 'subjects', 'event_ids', 'times', 'metadata'];
const FILTER = ['with_types', 'with_subjects'];
const CHECKS = [...APPEND_OPTION_KEYS, 'condition_subjects', 'condition_offsets'];
const RANGE = ['from_offset', ...READ_OPTION_KEYS];
const SUBSCRIBE = [...FILTER, 'subscription', ...SUBSCRIBE_OPTION_KEYS];
const FOLLOW = [...SUBSCRIBE, 'prefix', 'data_classes', 'from_position', 'from_now'];

const OPERATIONS: Readonly<Record<string, Operation>> = {
  ...ADMIN_CALLS,
  connect: {
    required: ['client', 'addresses', 'tenant', 'token', 'options'],
    async run(given) {
      const options: Record<string, unknown> = {};
      for (const [name, value] of Object.entries(given.json('options') as JsonObject)) {
        options[camel(name)] = plain(value);
      }
      const client = await Client.connect({
        addresses: given.list('addresses') as string[],
        tenantId: numberOf(given.json('tenant')),
        authToken: given.text('token', ''),
        ...(options as ClientOptions),
      });
      this.clients.set(given.text('client', ''), client);
      return {};
    },
  },
  close: {
    optional: ['subscription'],
    async run(given) {
      if (given.has('subscription')) {
        this.subscriptions.named(given.text('subscription', '')).close();
      } else {
        await this.client(given).disconnect();
      }
      return {};
    },
  },
  create_stream: {
    required: ['name', 'data_class'],
    optional: ['exact_name'],
    async run(given) {
      const kind = dataClassOf(given.json('data_class'));
      const name = given.text('name', '');
      const options = { ...given.call, exactName: given.json('exact_name') === true };
      return { stream_id: integer(await this.client(given).createStream(name, kind, options)) };
    },
  },
  append: {
    required: APPEND,
    optional: [...ATTRIBUTES, ...CHECKS, 'expected_offset'],
    run: append,
  },
  append_with_key: {
    required: [...APPEND, 'producer_id', 'sequence'],
    optional: [...ATTRIBUTES, ...CHECKS, 'expected_offset'],
    run: append,
  },
  read: {
    required: ['stream'],
    optional: [...RANGE, 'max_events', 'max_bytes', 'min_position'],
    async run(given) {
      const options = {
        ...given.range,
        maxEvents: given.number('max_events') as number,
        maxBytes: given.number('max_bytes') as number,
        minPosition: given.number('min_position') as number,
      };
      return pageResult(await this.client(given).readPage(this.stream(given), options));
    },
  },
  read_all: {
    required: ['stream'],
    optional: [...RANGE, 'page_events', ...FILTER],
    async run(given) {
      const options = {
        ...given.range,
        pageEvents: given.number('page_events', 1000) as number,
      };
      const events: StreamEvent[] = [];
      for await (const event of this.client(given).events(this.stream(given), options)) {
        events.push(event);
      }
      return eventsResult(events);
    },
  },
  subscribe: {
    required: ['stream'],
    optional: ['from_offset', ...SUBSCRIBE],
    async run(given) {
      const options = {
        ...subscribeOptions(given),
        ...given.eventFilter,
        fromOffset: given.number('from_offset', 0) as number,
      };
      const subscription = await this.client(given).subscribe(this.stream(given), options);
      this.subscriptions.set(given.text('subscription', 'sub'), subscription);
      return {};
    },
  },
  next: {
    optional: ['subscription', 'wanted'],
    async run(given) {
      const subscription = this.subscriptions.named(given.text('subscription', 'sub'));
      const wanted = Number(given.number('wanted', 1));
      const deadline = performance.now() + Number(given.number('timeout_ms', 10_000));
      const events: StreamEvent[] = [];
      while (events.length < wanted) {
        const leftMs = Math.max(Math.ceil(deadline - performance.now()), 0);
        const more = await subscription.nextEvents({ timeoutMs: leftMs });
        if (more.length === 0) {
          break;
        }
        events.push(...more);
      }
      this.lastEvents.set(given.text('subscription', 'sub'), events);
      return { ...eventsResult(events), state: stateOf(subscription) };
    },
  },
  take: {
    optional: ['subscription', 'wanted'],
    async run(given) {
      const subscription = this.subscriptions.named(given.text('subscription', 'sub'));
      const events: StreamEvent[] = [];
      const ends: boolean[] = [];
      for await (const event of subscription) {
        ends.push(subscription.atTransactionEnd);
        if (events.push(event) === given.number('wanted', 1)) {
          return { ...eventsResult(events), transaction_ends: ends, state: stateOf(subscription) };
        }
      }
      throw new ClosedError('the iterator has ended');
    },
  },
  read_filtered: {
    required: ['stream'],
    optional: [...RANGE, 'max_events', ...FILTER],
    async run(given) {
      const page = await this.client(given).readPage(this.stream(given), {
        ...given.range,
        maxEvents: given.number('max_events') as number,
      });
      return { ...pageResult(page), next_offset: integer(page.nextOffset) };
    },
  },
  follow: {
    optional: [...FOLLOW, 'from_stream', 'from_offset'],
    async run(given) {
      const place = {
        position: given.number('from_position', 0) as number,
        streamId: this.streamOf(given.json('from_stream') ?? 0),
        offset: given.number('from_offset', 0) as number,
      };
      const from = given.has('from_stream') || given.has('from_offset') ? place : given.from;
      const options = { ...subscribeOptions(given), ...given.streamFilter, from };
      const follower = await this.client(given).follow(options);
      this.subscriptions.set(given.text('subscription', 'sub'), follower);
      return {};
    },
  },
  place: {
    optional: ['subscription'],
    run(given) {
      const { place } = this.subscriptions.named(given.text('subscription', 'sub'));
      const { position, streamId, offset } = place;
      return Promise.resolve({ position, stream_id: streamId, next_offset: offset });
    },
  },
  reader: {
    required: ['name'],
    optional: FOLLOW,
    async run(given) {
      const options = { ...subscribeOptions(given), ...given.streamFilter, from: given.from };
      const reader = await this.client(given).reader(given.text('name', ''), options);
      this.subscriptions.set(given.text('subscription', 'sub'), reader);
      return {};
    },
  },
  consume,
  commit: {
    required: ['event'],
    optional: ['subscription'],
    async run(given) {
      const name = given.text('subscription', 'sub');
      const reader = this.subscriptions.named(name);
      const event = this.lastEvents.named(name)[Number(given.number('event'))];
      if (!(reader instanceof NamedReader) || event === undefined) {
        throw new ScenarioError(`${name} is not a named reader that has given this event`);
      }
      await reader.commit(event as FollowedEvent, given.call);
      return {};
    },
  },
  transact: {
    required: ['streams', 'counts', 'events'],
    optional: [
      ...CHECKS,
      'condition_streams',
      'event_ids',
      'offsets',
      'types',
      'subjects',
      'producer_id',
      'sequence',
      'unchanged_streams',
      'unchanged_offsets',
    ],
    async run(given) {
      const events = newEvents(given);
      const appends = given.list('streams').map((stream, index) => {
        const offset = given.list('offsets')[index] ?? null;
        return {
          streamId: this.streamOf(stream),
          events: events.splice(0, Number(given.list('counts')[index])),
          expectedOffset: offset === null ? undefined : numberOf(offset),
        };
      });
      const unchanged = given.list('unchanged_streams').map((stream, index) => ({
        streamId: this.streamOf(stream),
        expectedOffset: numberOf(given.list('unchanged_offsets')[index] ?? null),
      }));
      const options = { ...this.writeOptions(given), unchanged };
      const result = await this.client(given).transact(appends, options);
      return {
        first_offsets: result.firstOffsets.map(integer),
        repeated: result.repeated ?? null,
        timestamp_ns: integer(result.timestampNs),
        position: integer(result.position),
      };
    },
  },
  acting_for: {
    required: ['user', 'as'],
    optional: ['purpose'],
    run(given) {
      const options = { purpose: given.text('purpose', '') };
      const acting = this.client(given).actingFor(given.text('user', ''), options);
      this.clients.set(given.text('as', ''), acting);
      return Promise.resolve({});
    },
  },
  from_cloud_events: {
    required: ['json'],
    run(given) {
      const events = fromCloudEvents(given.text('json', ''));
      return Promise.resolve({ ...contentsOf(events), offsets: [...events.keys()] });
    },
  },
  to_cloud_events: {
    required: ['stream', 'source'],
    async run(given) {
      const events = await this.client(given).read(this.stream(given), given.call);
      return { lines: events.map((event) => toCloudEvent(event, given.text('source', ''))) };
    },
  },
  query: {
    required: ['sql'],
    optional: ['params', 'times', 'at_position', 'at_timestamp_ns', 'min_position'],
    async run(given) {
      const client = this.client(given);
      const sql = given.text('sql', '');
      const times = given
        .list('times')
        .map((time) => new Date(Number(BigInt(numberOf(time)) / NS_IN_MS)));
      const params = [...given.list('params').map(plain), ...times];
      const minPosition = given.number('min_position') as number;
      const options = { ...given.call, minPosition, readBigInts: true };
      const position = given.number('at_position') as number | undefined;
      const timestampNs = given.number('at_timestamp_ns');
      const past = position !== undefined || timestampNs !== undefined;
      const moment = { position, timestampNs } as unknown as Moment;
      const result = await (past
        ? client.queryAt(sql, params, moment, options)
        : client.query(sql, params, options));
      // The conversion that the README recommends for the column.
      const timeOf = (seconds: unknown): Date => new Date(Number(seconds) * 1000);
      const seen = (): Json[] =>
        result.tuples.map(([first]) => [integer(BigInt(timeOf(first).getTime()) * NS_IN_MS)]);
      return {
        ...(times.length > 0 ? { times: seen() } : {}),
        rows: result.length,
        values: result.tuples.map((row) => row.map(cell)),
        columns: result.columns.map((column) => column.name),
        position: integer(result.position),
      };
    },
  },
  stream_info: {
    optional: ['stream', 'name'],
    async run(given) {
      const which = given.has('name') ? given.text('name', '') : this.stream(given);
      const info = await this.client(given).streamInfo(which, given.call);
      return {
        stream_id: integer(info.streamId),
        name: info.name,
        data_class: CLASS_NAMES[Object.values(DataClass).indexOf(info.dataClass)] ?? null,
        next_offset: integer(info.nextOffset),
        data_bytes: integer(info.dataBytes),
        created_ns: integer(info.createdNs),
        last_timestamp_ns: integer(info.lastTimestampNs),
        head: blob(info.head),
      };
    },
  },
};

async function append(this: Operations, given: Arguments): Promise<JsonObject> {
  const options = { ...this.writeOptions(given), expectedOffset: given.number('expected_offset') };
  const name = given.json('stream');
  const result = await this.client(given).appendResult(
    given.has('create_stream') && typeof name === 'string' ? name : this.stream(given),
    newEvents(given),
    options,
  );
  return {
    first_offset: integer(result.firstOffset),
    repeated: result.repeated ?? null,
    count: result.count,
    timestamp_ns: integer(result.timestampNs),
    position: integer(result.position),
  };
}

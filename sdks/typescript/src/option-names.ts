/** The options of each method, and the names that are mistaken for them. @internal */

import {
  APPEND_OPTIONS,
  READ_OPTIONS,
  SUBSCRIBE_OPTIONS,
  TRANSACT_OPTIONS,
} from './generated-options.js';
import type * as types from './types.js';

type Names<Options> = readonly (keyof Options)[];

const call = ['timeoutMs', 'signal'] as const;
const consistency = [...call, 'minPosition', 'stale'] as const;
const filter = ['types', 'subjects'] as const;
const write = [...call, 'key', 'conditions', 'reportRepeat'] as const;
const range = [
  ...consistency,
  ...filter,
  'fromOffset',
  ...READ_OPTIONS,
  'maxBytes',
  'zeroCopy',
] as const;
const subscription = [...call, ...filter, 'onState', ...SUBSCRIBE_OPTIONS] as const;

/** @internal */
export const OPTIONS = {
  call: call satisfies Names<types.CallOptions>,
  createStream: [...call, 'exactName'] satisfies Names<types.CreateStreamOptions>,
  append: [...write, ...APPEND_OPTIONS, 'expectedOffset'] satisfies Names<types.AppendOptions>,
  transact: [...write, ...TRANSACT_OPTIONS, 'unchanged'] satisfies Names<types.TransactOptions>,
  read: [...range, 'maxEvents'] satisfies Names<types.ReadOptions>,
  pages: [...range, 'pageEvents', 'borrow'] satisfies Names<types.PageOptions>,
  subscribe: [...subscription, 'fromOffset'] satisfies Names<types.SubscribeOptions>,
  follow: [...subscription, 'from', 'prefix', 'dataClasses'] satisfies Names<types.FollowOptions>,
  query: [...consistency, 'readBigInts'] satisfies Names<types.QueryOptions>,
};

const START =
  /^((from|start|after|since)(at|from|offset|position|revision|version|beginning|end|now)?|offset|position)$/;

/** For an option or event property, what other products call it, in lower case. @internal */
export const ALIASES: Readonly<Record<string, RegExp | undefined>> = {
  expectedOffset: /^(expect.*|(stream)?(revision|version)|streamstate|offset|ifmatch|etag)$/,
  conditions: /^(appendcondition|preconditions?|failifeventsmatch|unchanged)$/,
  idempotent: /^(idempoten.*|dedup.*)$/,
  key: /^(appendkey|producerid|sequence)$/,
  fromOffset: START,
  from: START,
  beforeOffset: /^(before|until|to|end)(offset)?$/,
  backwards: /^(direction|reversed?|desc(ending)?|order)$/,
  maxEvents: /^(limit|count|take|max(count|results|messages|items)?)$/,
  pageEvents: /^(page|batch)size$/,
  types: /^(eventtypes?|filters?)$/,
  timeoutMs: /^(timeout.*|deadline(ms)?)$/,
  signal: /^(abort(signal|controller)?|cancel(lation)?token)$/,
  onState: /^on(statechanged?|caughtup|status)$/,
  exactName: /^(exact|casesensitive)$/,
  readBigInts: /^(safeintegers|(use)?bigints?)$/,
  data: /^(payload|body|value)$/,
  type: /^eventtype$/,
  eventId: /^(id|messageid)$/,
  time: /^timestamp$/,
  metadata: /^(meta|headers)$/,
};

/** For the method with the given option, names that belong elsewhere, and the remedy. @internal */
export const MISPLACED: readonly (readonly [option: string, names: RegExp, remedy: string])[] = [
  ['signal', /^actingfor$/, 'call client.actingFor(user) first'],
  ['signal', /^(type|subject)$/, 'it is a property of an event: { data, type, subject }'],
  ['idempotent', /^(eventid|eventtype|metadata)$/, 'it is a property of each event'],
  [
    'idempotent',
    /condition|expect|idempot|version|revision|dedup/,
    'protect a write with expectedOffset, conditions, idempotent or key',
  ],
  ['onState', /^(backwards|direction)$/, 'subscriptions only read forwards'],
  ['readBigInts', /^(asof|at|(at)?(position|timestamp(ns)?))$/, 'use queryAt'],
];

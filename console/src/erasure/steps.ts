/** Turns a request's blockers into steps, each of which has one sentence and at most one action. */

import { plural, time } from '../format.js';
import type { Blocker } from './request.js';

/** The title of each action's button. */
export const ACTIONS = {
  eraseKept: 'Erase kept events',
  eraseNew: 'Erase new events',
  keepNew: 'Keep new events',
  eraseCorrect: 'Erase the correct subject',
  acceptUnmatched: 'Accept unmatched',
  eraseSimilar: 'Erase that spelling',
  acceptSimilar: 'It is another person',
  compact: 'Compact now',
} as const;

export type Action = keyof typeof ACTIONS;

export interface Step {
  readonly sentence: string;
  readonly action?: Action;
}

const MAX_NAMES = 5;

function list(values: readonly (string | null)[]): string {
  const names = [...new Set(values)].filter((name): name is string => Boolean(name));
  const rest = names.length - MAX_NAMES;
  const shown = rest > 1 ? [...names.slice(0, MAX_NAMES), `${rest} others`] : names;
  return new Intl.ListFormat('en-GB').format(shown);
}

/** What the rows of one kind of blocker have in common. */
interface Group {
  readonly names: string;
  /** Their number, such as "7 events". */
  readonly events: string;
  readonly streams: string;
  readonly until: string;
}

function groupOf(rows: readonly Blocker[]): Group {
  const until = rows.reduce((latest, row) => Math.max(latest, row.until ?? 0), 0);
  return {
    names: list(rows.map((row) => row.name)),
    events: plural(
      rows.reduce((sum, row) => sum + (row.events ?? 0), 0),
      'event',
    ),
    streams: list(rows.map((row) => row.stream)),
    until: until > 0 ? ` until ${time(until)} UTC` : '',
  };
}

const say = (sentence: string): Step[] => [{ sentence }];

const LOST_CALL = 'The database has lost part of a call, so an operator must repeat and settle it.';
const DISABLED = 'The database continues once an operator enables removal.';
const DAMAGED = 'The database continues once an operator repairs damaged data or gives it up.';

/** The database's own work has a name only while something stops it. */
function ownWork(sentence: string): (group: Group) => Step[] {
  return ({ names }) => {
    if (names === 'damaged') return say(DAMAGED);
    return say(names ? DISABLED : sentence);
  };
}

const STEPS: Readonly<Record<string, (group: Group) => Step[]>> = {
  erasing: ownWork('The database is erasing the events.'),
  search: ownWork('The database will search once more for events.'),
  hold: ({ names, events, streams }) =>
    say(`The legal hold ${names} protects ${events} in ${streams} until it is released.`),
  period: ({ events, streams, until }) =>
    say(`A retention period protects ${events} in ${streams}${until}.`),
  suspension: ({ events, streams }) =>
    say(`An operator must confirm the date before ${events} in ${streams} can be erased.`),
  repeat: ({ events, streams }) => [
    { sentence: `Nothing protects the ${events} kept in ${streams} now.`, action: 'eraseKept' },
  ],
  new_events: ({ events }) => [
    { sentence: `Erase the ${events} added after the request.`, action: 'eraseNew' },
    { sentence: 'Or keep the new events, if the person has returned.', action: 'keepNew' },
  ],
  unmatched: () => [
    {
      sentence: 'A subject matched no event, so erase the correct one if it was misspelled.',
      action: 'eraseCorrect',
    },
    {
      sentence: 'Then confirm that the unmatched one needs no erasure.',
      action: 'acceptUnmatched',
    },
  ],
  similar: ({ events }) => [
    {
      sentence: `Erase the ${events} whose subject differs only in case or spaces.`,
      action: 'eraseSimilar',
    },
    { sentence: 'Or state that this spelling is another person.', action: 'acceptSimilar' },
  ],
  reader: ({ names }) => say(`The request waits for ${names} to read past the erasure.`),
  worker: ({ names, until }) =>
    say(`A worker of ${names} may have lost its lease, and its append may still arrive${until}.`),
  member: ({ names }) => [
    {
      sentence: `The files of ${names || 'the server'} have yet to be compacted.`,
      action: 'compact',
    },
  ],
  backup: ({ names }) =>
    say(`An operator must delete the backups that may contain the events: ${names}.`),
  copy: ({ names }) =>
    say(`An operator must finish the tenant’s move, or delete and forget its copy ${names}.`),
  interrupted: () => say(LOST_CALL),
  unknown: () => say(LOST_CALL),
};

export function stepsOf(blockers: readonly Blocker[]): Step[] {
  // Holds can overlap, so their events must not be added up.
  const keyOf = ({ blocker, name }: Blocker): string =>
    blocker === 'hold' ? `hold ${name ?? ''}` : blocker;
  const steps = [...Map.groupBy(blockers, keyOf).values()].flatMap((rows) => {
    const describe = STEPS[rows[0]?.blocker ?? ''];
    // The leader of a cluster may be newer than the member that serves the console.
    return describe?.(groupOf(rows)) ?? rows.flatMap((row) => say(row.detail ?? row.blocker));
  });
  return [...new Map(steps.map((step) => [step.sentence, step])).values()];
}

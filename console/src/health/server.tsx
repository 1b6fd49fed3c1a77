/** The server's verdict, its aspects and its members, checked continuously. */

import type { VNode } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { count } from '../format.js';
import { type Member, type ServerHealth, fetchHealth } from '../server.js';
import { type Progress, useLoad, usePolling } from '../ui/hooks.js';
import { AsOf, Badge, Loaded, Title } from '../ui/parts.js';
import { type Column, Table } from '../ui/table.js';
import { type Rating, summarize } from './summary.js';

const MEMBERS: Column<Member>[] = [
  ['Address', (member) => member.address],
  ['Role', (member) => (member.isLeader ? 'Leader' : member.isVoter ? 'Voter' : 'Learner')],
  [
    'State',
    ({ isReachable, problem }) =>
      isReachable ? (
        <Badge tone={problem ? 'warn' : 'good'}>{problem || 'Reachable'}</Badge>
      ) : (
        <Badge tone="bad">Unreachable</Badge>
      ),
  ],
  ['Version', (member) => member.version],
  ['Position', (member) => (member.position > 0 ? count(member.position) : 'Unknown'), 'number'],
];

export interface ServerStatus {
  /** The last response, whose value is null unless the user is an admin of all tenants. */
  readonly last: Progress<ServerHealth | null>;
  /** Why the newest check has failed. */
  readonly failure: Error | undefined;
}

export function useServerStatus(round: number): ServerStatus {
  const session = useSession();
  const check = useLoad(() => fetchHealth(session.tenant, session.acceptedToken), [round]);
  usePolling(check, true);
  const [status, setStatus] = useState<ServerStatus>({ last: { busy: true }, failure: undefined });
  useLayoutEffect(() => {
    if (check.busy) return;
    setStatus({ last: check.error ? status.last : check, failure: check.error });
  }, [check.busy, check.loadedMs, check.error]);
  return status;
}

function Tile(props: { title: string; rating: Rating; ms: number | undefined }): VNode {
  const [tone, headline, detail] = props.rating;
  return (
    <section class={`card ${tone}`} aria-label={props.title}>
      <h2>{props.title}</h2>
      <strong>{headline}</strong>
      <small>{detail}</small>
      <AsOf ms={props.ms} />
    </section>
  );
}

export function Server({ last, failure }: ServerStatus): VNode | null {
  if (last.value === null || (failure && last.value === undefined)) return null;
  const ratings = (health: ServerHealth): Record<string, Rating> => {
    const all = summarize(health, last.loadedMs ?? Date.now());
    return failure ? { ...all, Server: ['bad', 'Unreachable', 'No current report'] } : all;
  };
  return (
    <Loaded from={last}>
      {(health) =>
        health && (
          <>
            {health.warnings?.map((warning) => (
              <div class="notice warn">
                <p>{warning}</p>
              </div>
            ))}
            <div class="tiles">
              {Object.entries(ratings(health)).map(([title, rating]) => (
                <Tile
                  title={title}
                  rating={rating}
                  ms={failure && title === 'Server' ? undefined : last.loadedMs}
                />
              ))}
            </div>
            {health.members.length > 0 && (
              <>
                <Title of={last}>Members</Title>
                <Table label="Members" columns={MEMBERS} rows={health.members} empty="" />
              </>
            )}
          </>
        )
      }
    </Loaded>
  );
}

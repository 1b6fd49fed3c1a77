import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { count } from '../format.js';
import { type Member, type ServerHealth, fetchHealth } from '../server.js';
import { useLoad } from '../ui/hooks.js';
import { Badge, Loaded } from '../ui/parts.js';
import { type Column, Table } from '../ui/table.js';
import { Erasures } from '../erasure/list.js';
import { Readers } from './readers.js';
import { RemovalProgress } from './removal.js';
import { summarize } from './summary.js';
import { Verification } from './verification.js';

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

export function Health(): VNode {
  const session = useSession();
  const { tenant, rights } = session;
  const [round, setRound] = useState(0);
  const status = useLoad(() => fetchHealth(tenant, session.acceptedToken), [round]);
  return (
    <>
      <div class="heading">
        <h1>Health</h1>
        <button onClick={() => setRound(round + 1)}>Refresh</button>
      </div>
      {status.value !== null && (
        <Loaded from={status}>{(health) => health && <Server health={health} />}</Loaded>
      )}
      {rights.may.audit && <Erasures round={round} />}
      <Readers round={round} />
      <Verification hasAudit={rights.may.audit} />
      {rights.may.seeRemovals && <RemovalProgress key={round} />}
    </>
  );
}

function Server({ health }: { health: ServerHealth }): VNode {
  return (
    <>
      {health.warnings?.map((warning) => (
        <div class="notice warn">
          <p>{warning}</p>
        </div>
      ))}
      <div class="tiles">
        {Object.entries(summarize(health, Date.now())).map(([title, [tone, headline, detail]]) => (
          <section class={`card ${tone}`} aria-label={title}>
            <h2>{title}</h2>
            <strong>{headline}</strong>
            <small>{detail}</small>
          </section>
        ))}
      </div>
      {health.members.length > 0 && (
        <>
          <h2>Members</h2>
          <Table label="Members" columns={MEMBERS} rows={health.members} empty="" />
        </>
      )}
    </>
  );
}

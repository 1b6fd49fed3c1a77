/** The names of the values of `request_stage`. */

import type { VNode } from 'preact';
import { Badge, type Tone } from '../ui/parts.js';

const STAGES: Readonly<Record<string, readonly [tone: Tone, title: string, meaning: string]>> = {
  erasing: ['plain', 'Erasing', 'Events are being erased.'],
  kept: ['warn', 'Events kept', 'Some events are still readable.'],
  undecided: ['warn', 'Needs a decision', 'The request stays open until a person acts.'],
  waiting: ['plain', 'Waiting', 'Readers, workers or the last search have yet to finish.'],
  removing: ['plain', 'Removing', 'The events are unreadable, but still in files or backups.'],
  complete: ['good', 'Complete', 'No member or known backup contains the erased events.'],
};

export function StageBadge({ stage }: { stage: string }): VNode {
  const [tone = 'plain', title = stage] = STAGES[stage] ?? [];
  return <Badge tone={tone}>{title}</Badge>;
}

export function Stage({ stage }: { stage: string }): VNode {
  return (
    <p role="status">
      <StageBadge stage={stage} /> {STAGES[stage]?.[2]}
    </p>
  );
}

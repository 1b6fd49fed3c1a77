/** Sample queries for the views of `kimberlite dev --demo`. */

import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { useLoad } from '../ui/hooks.js';

export interface Sample {
  readonly sql: string;
  readonly view: 'Table' | 'Chart';
  /** Runs it as of this many days ago. */
  readonly daysAgo?: number;
}

const INPATIENTS = `SELECT subject, ward, reason, admitted
FROM stays
WHERE discharged IS NULL
ORDER BY admitted`;

const SAMPLES: Record<string, Sample> = {
  'Inpatients now': { sql: INPATIENTS, view: 'Table' },
  'Inpatients 60 days ago': { sql: INPATIENTS, view: 'Table', daysAgo: 60 },
  'Unpaid bills': {
    sql: 'SELECT name, issued, amount\nFROM bills JOIN people USING (subject)\nWHERE paid IS NULL',
    view: 'Table',
  },
  'Admissions by month': {
    sql: `SELECT strftime('%Y-%m', admitted) AS month, count(*) AS admissions
FROM stays
GROUP BY month
ORDER BY month`,
    view: 'Chart',
  },
};

const IS_DEMO = `SELECT count(*) = 3 FROM _views
  WHERE name IN ('people', 'stays', 'bills') AND created_by = 'development'`;

export function Samples({ onChoose }: { onChoose: (sample: Sample) => void }): VNode | null {
  const { client } = useSession();
  const { value } = useLoad((signal) => client.query(IS_DEMO, [], { signal }), []);
  if (!value?.tuples[0]?.[0]) return null;
  return (
    <div class="samples" role="group" aria-label="Sample queries">
      {Object.entries(SAMPLES).map(([title, sample]) => (
        <button onClick={() => onChoose(sample)}>{title}</button>
      ))}
    </div>
  );
}

/** Suggests `data ->> 'name'` for a name that is not a column. */

import { type Client, type Params, QuerySyntaxError } from '@kimberlite/wasm';
import type { VNode } from 'preact';
import { useSession } from '../auth/session.js';
import { visible } from '../format.js';
import { IS_READABLE } from '../streams/reads.js';
import { useAction, useLoad } from '../ui/hooks.js';
import { Failure } from '../ui/parts.js';
import { identifier } from './catalog.js';
import { type Reference, errorSpan, fieldExpression, referenceAt } from './statement.js';

const SAMPLE_EVENTS = 20;

interface Stream {
  name: string;
  is_phi: number;
  next_offset: number;
}

const STREAMS = `SELECT name, data_class = 'PHI' AS is_phi, next_offset FROM _streams
  WHERE lower(name) IN (SELECT lower(value) FROM json_each(?)) AND ${IS_READABLE} LIMIT 4`;

/** Returns the key as the newest events spell it, or null. */
async function findKey(client: Client, streams: Stream[], name: string): Promise<string | null> {
  for (const stream of streams) {
    const sql = `SELECT field.key FROM ${identifier(stream.name)} event
      CROSS JOIN json_each(event.data) field
      WHERE event.id >= ? AND lower(field.key) = lower(?) ORDER BY event.id DESC LIMIT 1`;
    const [row] = await client.query<{ key: string }>(sql, [
      stream.next_offset - SAMPLE_EVENTS,
      name,
    ]);
    if (row) return row.key;
  }
  return null;
}

/** Whether the expression is valid in place of the name. DESCRIBE reads no events. */
async function fits(client: Client, sql: string, params: Params, at: Reference): Promise<boolean> {
  const start = `DESCRIBE ${sql.slice(0, at.from)}`;
  const expression = fieldExpression(at, at.name);
  const statement = start + expression + sql.slice(at.to);
  try {
    await client.query(statement, params);
    return true;
  } catch (error) {
    if (!(error instanceof QuerySyntaxError)) throw error;
    // Another name may be missing too.
    const span = errorSpan(statement, Number(error.value));
    return !!span && (span.to <= start.length || span.from >= start.length + expression.length);
  }
}

export function FieldHint(props: {
  sql: string;
  params: Params;
  /** The start of the token that the server has rejected. */
  errorAt: number;
  onFix: (from: number, to: number, text: string) => void;
}): VNode | null {
  const { sql, params, errorAt, onFix } = props;
  const { client, rights } = useSession();
  const at = referenceAt(sql, errorAt);
  const check = useAction<string | null>();
  const { value: found } = useLoad(async () => {
    if (!at || !rights.may.read || !(await fits(client, sql, params, at))) return undefined;
    const streams = [...(await client.query<Stream>(STREAMS, [JSON.stringify(at.tables)]))];
    // A typo must not put patients into an access report, so PHI is read only on request.
    const others = streams.filter((stream) => !stream.is_phi);
    const phi = streams.filter((stream) => stream.is_phi);
    return { key: await findKey(client, others, at.name), phi };
  }, []);
  if (!at || !found || (found.key === null && found.phi.length === 0)) return null;
  const key = found.key ?? check.value;
  const expression = fieldExpression(at, key ?? at.name);
  const name = <code>{visible(key ?? at.name)}</code>;
  return (
    <div class="notice plain stack" role="status">
      {key === undefined && (
        <p>If {name} is a JSON field of the events, select it from their data.</p>
      )}
      {key === null && (
        <p>
          The newest {SAMPLE_EVENTS} events have no field {name}.
        </p>
      )}
      {key && <p>The events have the JSON field {name}. Select it from their data.</p>}
      <div class="toolbar">
        {key !== null && (
          <button onClick={() => onFix(at.from, at.to, expression)}>
            Use <code>{expression}</code>
          </button>
        )}
        {key === undefined && (
          <button
            aria-busy={check.busy}
            onClick={() => check.run(() => findKey(client, found.phi, at.name))}
          >
            Check the newest events (audited)
          </button>
        )}
      </div>
      <Failure error={check.error} />
    </div>
  );
}

/** The statements that the console shares with the CLI, and the database's signed statements. */

import type { Client } from '@kimberlite/wasm';

export { default as ACCESSES } from '../../crates/kimberlite-cli/src/reports/accesses.sql';
export { default as EVENTS } from '../../crates/kimberlite-cli/src/reports/events.sql';
export { default as INVENTORY } from '../../crates/kimberlite-cli/src/reports/inventory.sql';
export { default as SUBJECTS } from '../../crates/kimberlite-cli/src/reports/subjects.sql';
export { default as UNNOTIFIED } from '../../crates/kimberlite-cli/src/reports/unnotified.sql';

/** Replaces `{subjects}` with a parameter for each subject. */
export function forSubjects(sql: string, subjects: readonly string[]): string {
  return sql.replace('{subjects}', subjects.map(() => '?').join(', '));
}

/** Returns the offset and the proof of a new record of `_attestations`. */
export async function attest(
  client: Client,
  column: 'manifest' | 'erasure',
  value: string,
  signal: AbortSignal,
): Promise<{ id: number; proof: string }> {
  const sql = `SELECT id FROM _attestations WHERE ${column} = ?`;
  const [row] = await client.query<{ id: number }>(sql, [value], { signal });
  if (row === undefined) throw new Error('Nothing was attested.');
  await client.signedCheckpoint({ signal });
  const { streamId } = await client.streamInfo('_audit', { signal });
  return { id: row.id, proof: await client.prove(streamId, row.id, { signal }) };
}

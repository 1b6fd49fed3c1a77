/** The step `consume` of scenarios. */

import type { FollowedEvent, RemovalNotice } from '@kimberlite/client';
import type { Operation } from './operations.mjs';

const OPTION_KEYS = ['partitions', 'max_attempts', 'backoff_ms', 'max_backoff_ms'];

export const consume: Operation = {
  required: ['name'],
  optional: ['prefix', 'wanted', 'fail_offsets', 'removals', ...OPTION_KEYS],
  async run(given) {
    const [stop, failing] = [new AbortController(), [...given.list('fail_offsets')]];
    const [offsets, removed]: [number[], number[]] = [[], []];
    let left = Number(given.number('wanted', 1));
    const handle = ({ offset }: FollowedEvent): void => {
      if (--left === 0) stop.abort();
      offsets.push(offset);
      if (failing.includes(offset)) {
        failing.splice(failing.indexOf(offset), 1);
        throw new Error('the scenario fails this call');
      }
    };
    const onRemoval = ({ ranges }: RemovalNotice): void => {
      if (--left === 0) stop.abort();
      for (const { firstOffset, endOffset } of ranges) {
        for (let at = firstOffset; at < endOffset; at++) removed.push(at);
      }
    };
    await this.client(given).consume(given.text('name', ''), handle, {
      ...given.call,
      prefix: given.text('prefix', ''),
      onRemoval: given.json('removals') === true ? onRemoval : undefined,
      signal: stop.signal,
      partitions: Number(given.number('partitions', 0)),
      maxAttempts: Number(given.number('max_attempts', 0)),
      backoffMs: Number(given.number('backoff_ms', 0)),
      maxBackoffMs: Number(given.number('max_backoff_ms', 0)),
    });
    return { offsets, removed_offsets: removed };
  },
};

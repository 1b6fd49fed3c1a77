/** The fields of JSON events as table columns. */

import type { StreamEvent } from '@kimberlite/wasm';
import type { ComponentChildren } from 'preact';
import { bytesText, jsonFields } from '../format.js';
import type { Column } from '../ui/table.js';
import { DETAIL_BYTES, PREVIEW_BYTES } from './event.js';

const MAX_FIELDS = 12;

/** Returns a column for each field of these events, and their data if that leaves anything out. */
export function fieldColumns(events: readonly StreamEvent[]): Column<StreamEvent>[] {
  const parsed = new Map(events.map((event) => [event, jsonFields(event.data, DETAIL_BYTES)]));
  // The oldest event determines the order, so that a live tail adds columns at the end.
  const objects = [...parsed.values()].reverse();
  const names = [...new Set(objects.flatMap((fields) => [...(fields?.keys() ?? [])]))];
  const columns = names.slice(0, MAX_FIELDS).map((name): Column<StreamEvent> => {
    const cell = (event: StreamEvent): ComponentChildren => {
      const json = parsed.get(event)?.get(name);
      if (json === 'null') return <i class="muted">null</i>;
      return json?.startsWith('"') ? (JSON.parse(json) as string) : json;
    };
    const isNumeric = objects.every((fields) => /^[-\dn]/.test(fields?.get(name) ?? 'null'));
    return [name, cell, isNumeric ? 'field number' : 'field'];
  });
  const hasOtherData = events.some((event) => event.data.length > 0 && !parsed.get(event));
  const isComplete = names.length > 0 && names.length <= MAX_FIELDS && !hasOtherData;
  const data = (event: StreamEvent): string => bytesText(event.data, PREVIEW_BYTES);
  return isComplete ? columns : [...columns, ['Data', data, 'data']];
}

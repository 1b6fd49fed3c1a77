/** The fields of JSON events as table columns. */

import type { ComponentChildren, VNode } from 'preact';
import { bytesText, jsonFields, visible } from '../format.js';
import type { Column } from '../ui/table.js';
import { DETAIL_BYTES, PREVIEW_BYTES } from './event.js';

const MAX_FIELDS = 12;
const FIELD_CHARACTERS = 100;

function value(json: string | undefined): VNode | string | undefined {
  if (json === 'null') return <i class="muted">null</i>;
  return json?.startsWith('"') ? (JSON.parse(json) as string) : json;
}

/** Returns a column for each field of these events, and their data if that leaves anything out. */
export function fieldColumns<E extends { data: Uint8Array }>(events: readonly E[]): Column<E>[] {
  const parsed = new Map(events.map((event) => [event, jsonFields(event.data, DETAIL_BYTES)]));
  // The oldest event determines the order, so that a live tail adds columns at the end.
  const objects = [...parsed.values()].reverse();
  const names = [...new Set(objects.flatMap((fields) => [...(fields?.keys() ?? [])]))];
  const columns = names.slice(0, MAX_FIELDS).map((name): Column<E> => {
    const cell = (event: E): ComponentChildren => value(parsed.get(event)?.get(name));
    const isNumeric = objects.every((fields) => /^[-\dn]/.test(fields?.get(name) ?? 'null'));
    return [name, cell, isNumeric ? 'field number' : 'field'];
  });
  const hasOtherData = events.some((event) => event.data.length > 0 && !parsed.get(event));
  const isComplete = names.length > 0 && names.length <= MAX_FIELDS && !hasOtherData;
  const data = (event: E): string => bytesText(event.data, PREVIEW_BYTES);
  return isComplete ? columns : [...columns, ['Data', data, 'data']];
}

/** Shows one event's fields in a cell, for a page whose events have few fields in common. */
export function FieldList({ data }: { data: Uint8Array }): VNode {
  const fields = [...(jsonFields(data, DETAIL_BYTES) ?? [])];
  if (fields.length === 0) return <code>{visible(bytesText(data, PREVIEW_BYTES))}</code>;
  const short = (text: VNode | string | undefined): ComponentChildren => {
    if (typeof text !== 'string') return text;
    return visible(text.length > FIELD_CHARACTERS ? `${text.slice(0, FIELD_CHARACTERS)}…` : text);
  };
  return (
    <dl class="fields">
      {fields.slice(0, MAX_FIELDS).map(([name, json]) => (
        <div>
          <dt>{short(name)}</dt>
          <dd>{short(value(json))}</dd>
        </div>
      ))}
      {fields.length > MAX_FIELDS && (
        <div>
          <dt>and {fields.length - MAX_FIELDS} more</dt>
        </div>
      )}
    </dl>
  );
}

/** Small components that every screen uses. */

import { KimberliteError } from '@kimberlite/wasm';
import { type ComponentChildren, type VNode, h } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { isBlank, visible } from '../format.js';
import { type Route, navigate } from '../routes.js';
import type { Progress } from './hooks.js';

interface Parent {
  children: ComponentChildren;
}

export type Tone = 'good' | 'warn' | 'bad' | 'plain';

const HEADLINES: Readonly<Record<string, string>> = {
  PERMISSION_DENIED: 'You do not have permission to do this.',
  AUTH_FAILED: 'The server rejected your token. Sign in again.',
  QUERY_SYNTAX: 'The statement is not valid.',
  STREAM_NOT_FOUND: 'The stream does not exist.',
};

export function Brand(): VNode {
  return (
    <div class="brand">
      <img src="icon.svg" alt="" />
      Kimberlite
    </div>
  );
}

export function Failure({ error }: { error: Error | undefined }): VNode | null {
  if (error === undefined) return null;
  const known = error instanceof KimberliteError ? error : undefined;
  const headline = known && HEADLINES[known.code];
  return (
    <div class="notice bad" role="alert">
      {headline && <strong>{headline}</strong>}
      <p>{headline ? known.detail : error.message}</p>
    </div>
  );
}

export function Loaded<T>(props: {
  from: Progress<T>;
  /** Prevents the value from being dimmed at every reload. */
  isPolled?: boolean;
  children: (value: T) => ComponentChildren;
}): VNode {
  const { busy, value, error } = props.from;
  if (value !== undefined)
    return (
      <div class="stack" aria-busy={busy && !props.isPolled}>
        {props.children(value)}
      </div>
    );
  return busy ? (
    <p class="empty" role="status">
      Loading…
    </p>
  ) : (
    <Failure error={error} />
  );
}

export function AsOf({ ms }: { ms: number | undefined }): VNode | null {
  if (ms === undefined) return null;
  const date = new Date(ms).toISOString();
  return (
    <small class="as-of">
      As of <time dateTime={date}>{date.slice(11, 19)}</time> UTC
    </small>
  );
}

/** A section's title, with the time of its values. */
export function Title({ of, children }: Parent & { of: Progress<unknown> }): VNode {
  return (
    <div class="heading">
      <h2>{children}</h2>
      <AsOf ms={of.loadedMs} />
    </div>
  );
}

export function Form(props: Parent & { class?: string; onSubmit: () => void }): VNode {
  const submit = (event: Event): void => {
    event.preventDefault();
    props.onSubmit();
  };
  return (
    <form class={props.class ?? 'toolbar'} onSubmit={submit}>
      {props.children}
    </form>
  );
}

interface FieldProps {
  label: string;
  value: string;
  onValue: (value: string) => void;
  type?: 'password' | 'search' | 'datetime-local';
  placeholder?: string;
  pattern?: string;
  step?: number;
  required?: boolean;
  disabled?: boolean;
}

/** A labeled input whose value the browser does not save. A required one rejects a blank value. */
export function Field({ label, onValue, ...input }: FieldProps): VNode {
  const onInput = (event: Event): void => onValue((event.target as HTMLInputElement).value);
  const ref = useRef<HTMLInputElement>(null);
  const isRejected = input.required && isBlank(input.value);
  useLayoutEffect(() => {
    ref.current?.setCustomValidity(isRejected ? 'This field cannot be blank.' : '');
  }, [isRejected]);
  return (
    <label>
      {label}
      {h('input', { ...input, ref, autocomplete: 'off', onInput })}
    </label>
  );
}

interface ChoiceProps<T> {
  label: string;
  options: readonly T[];
  value: T;
  onValue: (value: T) => void;
}

export function Tabs<T extends string>({ label, options, value, onValue }: ChoiceProps<T>): VNode {
  return (
    <nav class="tabs" aria-label={label}>
      {options.map((option) => (
        <button type="button" aria-current={option === value} onClick={() => onValue(option)}>
          {option}
        </button>
      ))}
    </nav>
  );
}

export function Select<T>(props: ChoiceProps<T> & { name?: (option: T) => string }): VNode {
  const { label, options, value, onValue, name = String } = props;
  return (
    <label>
      {label}
      <select
        value={options.indexOf(value)}
        onChange={(event) => onValue(options[event.currentTarget.selectedIndex] ?? value)}
      >
        {options.map((option, index) => (
          <option value={index}>{name(option)}</option>
        ))}
      </select>
    </label>
  );
}

export function Badge({ tone, children }: Parent & { tone: Tone }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** Opens a stream or subject. It is a button because routes have no URLs. */
export function Link(route: Required<Route>): VNode {
  return (
    <button class="link" onClick={() => navigate(route)}>
      {visible(route.name)}
    </button>
  );
}

/** A description list without its empty entries. */
export function Facts({ of }: { of: Record<string, string | null | undefined> }): VNode {
  return (
    <dl>
      {Object.entries(of).map(
        ([name, value]) =>
          value && (
            <>
              <dt>{name}</dt>
              <dd>{visible(value)}</dd>
            </>
          ),
      )}
    </dl>
  );
}

export function Dialog(props: Parent & { title: string; onClose: () => void }): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const [element, opener] = [dialog.current, document.activeElement];
    element?.showModal();
    // Removing an open dialog, as a confirmed action does, would not return the focus.
    return () => {
      if (element?.open && opener instanceof HTMLElement) queueMicrotask(() => opener.focus());
    };
  }, []);
  return (
    <dialog ref={dialog} aria-label={props.title} onClose={props.onClose}>
      <div class="stack">
        <div class="heading">
          <h2>{props.title}</h2>
          <button onClick={() => dialog.current?.close()}>Close</button>
        </div>
        {props.children}
      </div>
    </dialog>
  );
}

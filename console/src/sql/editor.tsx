import { autocompletion, ifNotIn } from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { SQLite } from '@codemirror/lang-sql';
import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { StateEffect, StateField } from '@codemirror/state';
import { Decoration, EditorView, keymap } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { completeNames } from './completion.js';
import type { Span } from './statement.js';

const APPEARANCE = [
  EditorView.lineWrapping,
  EditorView.contentAttributes.of({ 'aria-label': 'SQL statement' }),
  EditorView.theme({
    '&.cm-focused': { outline: 'none' },
    '.cm-scroller': { font: '1em/1.6 var(--mono)', maxHeight: '40vh' },
    '.cm-content': { minHeight: '120px', padding: '10px 6px', caretColor: 'var(--text)' },
    '.cm-error': {
      background: 'color-mix(in srgb, var(--bad) 15%, transparent)',
      textDecoration: 'underline wavy var(--bad)',
      textUnderlineOffset: '3px',
    },
    '.cm-tooltip': { background: 'var(--surface)', border: '1px solid var(--control)' },
    '.cm-tooltip.cm-tooltip-autocomplete > ul > li': { padding: '2px 8px', lineHeight: '1.6' },
    '.cm-tooltip-autocomplete ul li[aria-selected]': {
      background: 'var(--accent)',
      color: 'var(--surface)',
    },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.keyword, color: 'var(--accent)' },
      { tag: [tags.string, tags.number], color: 'var(--warn)' },
      { tag: tags.comment, color: 'var(--muted)' },
    ]),
  ),
];

/** Chromium would keep the replaced text's color in an inline style, which the policy forbids. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== 'insertText' || data === null || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: 'input.type' });
  return true;
}

const markError = StateEffect.define<Span | undefined>();

const errorMark = StateField.define({
  create: () => Decoration.none,
  update(marks, { effects, docChanged }) {
    const effect = effects.find((one) => one.is(markError));
    if (effect === undefined) return docChanged ? Decoration.none : marks;
    const span = effect.value;
    return Decoration.set(
      span ? Decoration.mark({ class: 'cm-error' }).range(span.from, span.to) : [],
    );
  },
  provide: (field) => EditorView.decorations.from(field),
});

/** Replaces the selection with a name, separated from the words around it. */
export function insertName(view: EditorView, name: string): void {
  const { from, to } = view.state.selection.main;
  const gap = (neighbor: string): string => (/[\p{L}\w"]/u.test(neighbor) ? ' ' : '');
  const before = gap(view.state.sliceDoc(Math.max(from - 1, 0), from));
  view.dispatch(view.state.replaceSelection(before + name + gap(view.state.sliceDoc(to, to + 1))));
  view.focus();
}

/** An editor inside a form, which Ctrl+Enter submits. */
export function Editor(props: {
  initial: string;
  /** The part of the current text that is wrong. */
  error: Span | undefined;
  viewRef: { current: EditorView | null };
  onChange: (sql: string) => void;
}): VNode {
  const { error, viewRef } = props;
  const session = useSession();
  const host = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (host.current === null) return undefined;
    const submit = (): boolean => {
      host.current?.closest('form')?.requestSubmit();
      return true;
    };
    const names = ifNotIn(['String', 'LineComment', 'BlockComment'], completeNames(session));
    const view = new EditorView({
      // Outside a shadow root, CodeMirror adds a style element, which the security policy forbids.
      parent: host.current.attachShadow({ mode: 'open' }),
      doc: props.initial,
      selection: { anchor: props.initial.length },
      extensions: [
        APPEARANCE,
        errorMark,
        SQLite.language,
        history(),
        EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
        autocompletion({ icons: false, override: [names] }),
        keymap.of([{ key: 'Mod-Enter', run: submit }, ...defaultKeymap, ...historyKeymap]),
        EditorView.updateListener.of((update) => {
          if (update.docChanged) props.onChange(update.state.doc.toString());
        }),
      ],
    });
    viewRef.current = view;
    return () => view.destroy();
  }, []);
  useLayoutEffect(() => {
    const scroll = error ? [EditorView.scrollIntoView(error.from)] : [];
    viewRef.current?.dispatch({ effects: [markError.of(error), ...scroll] });
  }, [error?.from, error?.to]);
  return <div class="editor" ref={host} />;
}

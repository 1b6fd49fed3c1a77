import { autocompletion, ifNotIn } from '@codemirror/autocomplete';
import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { SQLite } from '@codemirror/lang-sql';
import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { EditorView, keymap } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import type { VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { useSession } from '../auth/session.js';
import { completeNames } from './completion.js';

const APPEARANCE = [
  EditorView.lineWrapping,
  EditorView.contentAttributes.of({ 'aria-label': 'SQL statement' }),
  EditorView.theme({
    '&.cm-focused': { outline: 'none' },
    '.cm-scroller': { font: '13px/1.6 var(--mono)', maxHeight: '40vh' },
    '.cm-content': { minHeight: '120px', padding: '10px 6px', caretColor: 'var(--text)' },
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

/** An editor inside a form, which Ctrl+Enter submits. */
export function Editor(props: { initial: string; onChange: (sql: string) => void }): VNode {
  const { client } = useSession();
  const host = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (host.current === null) return undefined;
    const submit = (): boolean => {
      host.current?.closest('form')?.requestSubmit();
      return true;
    };
    const names = ifNotIn(['String', 'LineComment', 'BlockComment'], completeNames(client));
    const view = new EditorView({
      // Outside a shadow root, CodeMirror adds a style element, which the security policy forbids.
      parent: host.current.attachShadow({ mode: 'open' }),
      doc: props.initial,
      extensions: [
        APPEARANCE,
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
    return () => view.destroy();
  }, []);
  return <div class="editor" ref={host} />;
}

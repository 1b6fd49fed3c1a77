/** Remembers a language whose tab a link opens; the theme remembers only a click on the tab. */

// The theme's own storage, in which the first label that a set of tabs has is the chosen one.
declare function __md_get(key: '__tabs'): string[] | null;
declare function __md_set(key: '__tabs', labels: string[]): void;

function remember(): void {
  const block = document.getElementById(location.hash.slice(1))?.closest('.tabbed-block');
  if (!block?.parentElement) return;
  const labels = block.closest('.tabbed-set')?.querySelectorAll('.tabbed-labels label');
  const label = labels?.[[...block.parentElement.children].indexOf(block)]?.textContent.trim();
  if (label) __md_set('__tabs', [...new Set([label, ...(__md_get('__tabs') ?? [])])]);
}

remember();
addEventListener('hashchange', remember);

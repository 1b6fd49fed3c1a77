/** Remembers what the theme does not: a tab that a link opens, and a language's second choice. */

// The theme's own storage, in which the first label that a set of tabs has is the chosen one.
declare function __md_get(key: '__tabs'): string[] | null;
declare function __md_set(key: '__tabs', labels: string[]): void;

function choose(label: string): void {
  // Most pages have no tab for browsers, whose API is TypeScript's.
  const labels = label === 'Browsers' ? [label, 'TypeScript'] : [label];
  __md_set('__tabs', [...new Set([...labels, ...(__md_get('__tabs') ?? [])])]);
}

function remember(): void {
  const block = document.getElementById(location.hash.slice(1))?.closest('.tabbed-block');
  if (!block?.parentElement) return;
  const labels = block.closest('.tabbed-set')?.querySelectorAll('.tabbed-labels label');
  const label = labels?.[[...block.parentElement.children].indexOf(block)]?.textContent.trim();
  if (label) choose(label);
}

remember();
addEventListener('hashchange', remember);
document.querySelectorAll<HTMLInputElement>('.tabbed-set > input').forEach((tab) => {
  tab.addEventListener('change', () => {
    choose(tab.labels?.[0]?.textContent.trim() ?? '');
  });
});

/** Keeps the keyboard's place when an action removes or disables the focused control. */

const REGIONS = 'dialog, section, main';

/** Moves a lost focus to the innermost region that remains. Returns a function that stops this. */
export function keepFocus(root: HTMLElement): () => void {
  let focused: Element | undefined;
  let regions: HTMLElement[] = [];
  const remember = (event: FocusEvent): void => {
    // A removed element no longer knows its ancestors.
    const path = event.composedPath().filter((target) => target instanceof HTMLElement);
    focused = path[0];
    regions = path.filter((element) => element.matches(REGIONS));
  };
  const restore = (): void => {
    if (focused === undefined || (focused.isConnected && !focused.matches(':disabled'))) return;
    if (document.activeElement !== document.body && document.activeElement !== focused) return;
    const region = regions.find((element) => element.isConnected);
    region?.setAttribute('tabindex', '-1');
    region?.focus({ preventScroll: true });
  };
  const observer = new MutationObserver(restore);
  observer.observe(root, { subtree: true, childList: true, attributeFilter: ['disabled'] });
  root.addEventListener('focusin', remember);
  return () => {
    observer.disconnect();
    root.removeEventListener('focusin', remember);
  };
}

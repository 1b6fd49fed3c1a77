/**
 * Navigation. Browsers write URLs and history state to disk, and a subject or stream name can
 * identify a person, so the history holds only keys to routes in memory.
 */

import { useLayoutEffect, useState } from 'preact/hooks';

export interface Route {
  readonly section: 'streams' | 'subjects' | 'sql' | 'health';
  /** The stream or subject. */
  readonly name?: string;
}

const HOME: Route = { section: 'streams' };
const MAX_ROUTES = 200;
const routes = new Map<unknown, Route>();

export function navigate(route: Route): void {
  // A counter would repeat the keys of entries from before a reload.
  const key = Math.random();
  routes.set(key, route);
  if (routes.size > MAX_ROUTES) routes.delete(routes.keys().next().value);
  history.pushState(key, '');
  dispatchEvent(new Event('popstate'));
}

export function useRoute(): Route {
  const [route, setRoute] = useState(HOME);
  useLayoutEffect(() => {
    const update = (): void => setRoute(routes.get(history.state) ?? HOME);
    addEventListener('popstate', update);
    return () => removeEventListener('popstate', update);
  }, []);
  return route;
}

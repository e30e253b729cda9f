import { useMemo, useSyncExternalStore } from 'react';

/** The URL paths of the views, in the order of the main navigation. A new view also needs its path in Register in page.go. */
export const viewNames = ['explore', 'query', 'sql', 'alerts', 'status'] as const;

export type View = (typeof viewNames)[number];

/** Every view is one path segment, so relative addresses work under any prefix. */
export function address(view: View, params?: URLSearchParams): string {
  return params && params.size > 0 ? `${view}?${params}` : view;
}

/** go changes the address. replace leaves no entry for the back button. */
export function go(view: View, params?: URLSearchParams, replace = false) {
  const to = address(view, params);
  if (new URL(to, location.href).href === location.href) return;
  history[replace ? 'replaceState' : 'pushState']({ owner }, '', to);
  dispatchEvent(new PopStateEvent('popstate'));
}

/** The tenant that owns the browser history entries that this page creates. */
let owner: string | undefined;

/** claimLocation removes the parameters from history entries of other tenants, because they contain queries and metric names. */
export function claimLocation(by: string) {
  owner = by;
  claimEntry();
  dispatchEvent(new PopStateEvent('popstate'));
}

function claimEntry() {
  if (owner === undefined) return;
  const before = (history.state as { owner?: string } | null)?.owner ?? owner;
  history.replaceState({ owner }, '', before === owner ? location.href : location.pathname);
}

addEventListener('popstate', claimEntry); // Runs before the listeners that render the entry.

function listen(tell: () => void) {
  addEventListener('popstate', tell);
  return () => removeEventListener('popstate', tell);
}

const current = () => location.pathname + location.search;

export function useLocation(): { view: View; params: URLSearchParams } {
  const href = useSyncExternalStore(listen, current);
  return useMemo(() => {
    const [path = '', search] = href.split(/\?(.*)/s);
    const name = path.slice(path.lastIndexOf('/') + 1) as View;
    return { view: viewNames.includes(name) ? name : 'explore', params: new URLSearchParams(search) };
  }, [href]);
}

import { type ComponentType, type MouseEvent, Suspense, lazy, useEffect } from 'react';
import { connectionLost, noConnection, reconnected, useConnection } from './api/connection';
import { type View, address, go, useLocation } from './location';
import { IdentityButton, IdentityForm } from './parts/identity';
import { Loading } from './parts/state';
import { changeSettings, useSettings } from './settings';

type Page = ComponentType<{ params: URLSearchParams }>;

/**
 * page loads a view when it is first opened. A browser may remember that a script could not
 * be loaded, and another version of the node has other scripts: then all is loaded anew.
 */
const page = (load: () => Promise<{ default: Page }>) => lazy(() => load().catch(async () => {
  connectionLost(noConnection);
  await reconnected();
  location.reload();
  return new Promise<never>(() => undefined);
}));

const pages: Record<View, Page> = {
  explore: page(() => import('./explore/view')),
  query: page(() => import('./query/view')),
  sql: page(() => import('./sql/view')),
  status: page(() => import('./status/view')),
};

const names: Record<View, string> = { explore: 'Explore', query: 'PromQL', sql: 'SQL', status: 'Status' };

export function App() {
  const { view, params } = useLocation();
  const Page = pages[view];
  useEffect(() => {
    document.title = `${names[view]} · Herringbone`;
  }, [view]);
  return (
    <>
      <header className="top">
        <a className="brand" href={address('explore')} onClick={follow('explore')}>
          <svg viewBox="0 0 32 20" aria-hidden="true"><path d="M2 8l7-6 7 6 7-6 7 6M2 17l7-6 7 6 7-6 7 6" /></svg>
          Herringbone
        </a>
        <nav aria-label="Main">
          {Object.entries(names).map(([v, name]) => (
            <a key={v} href={address(v as View)} aria-current={v === view ? 'page' : undefined} onClick={follow(v as View)}>{name}</a>
          ))}
        </nav>
        <Preferences />
      </header>
      <Lost />
      <IdentityForm />
      <Suspense fallback={<main className="view"><Loading /></main>}>
        <Page params={params} />
      </Suspense>
    </>
  );
}

/** follow opens a view without loading the page anew; new tabs stay the browser's. */
const follow = (view: View) => (e: MouseEvent) => {
  if (e.ctrlKey || e.metaKey || e.shiftKey) return;
  e.preventDefault();
  go(view);
};

function Lost() {
  const { lost } = useConnection();
  if (!lost) return null;
  return <p className="lost" role="alert">{lost} The data shown may be out of date. Retrying every 2 seconds.</p>;
}

const nextTheme = { system: 'dark', dark: 'light', light: 'system' } as const;
const themeIcons = { system: '◐', dark: '☾', light: '☼' } as const;

function Preferences() {
  const { theme, zone } = useSettings();
  return (
    <div className="preferences">
      <IdentityButton />
      <button type="button" title="Switch between local time and UTC" onClick={() => changeSettings({ zone: zone === 'UTC' ? 'local' : 'UTC' })}>
        {zone === 'UTC' ? 'UTC' : 'Local time'}
      </button>
      <button type="button" title={`Theme: ${theme}. Click to change.`} aria-label={`Theme: ${theme}`} onClick={() => changeSettings({ theme: nextTheme[theme] })}>
        {themeIcons[theme]}
      </button>
    </div>
  );
}

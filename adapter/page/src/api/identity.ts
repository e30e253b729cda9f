import { store, stored } from '../settings';

/** Identity is the credentials that the browser sends. They are empty unless multi-tenancy is enabled. */
export interface Identity {
  token?: string;
  tenant?: string;
}

const key = 'herringbone.identity';
const read = () => stored<Identity>(key, {});

/** The credentials are fixed until the next page load, so nothing in memory can belong to another tenant. */
export const identity = read();

export function identityHeaders({ token, tenant }: Identity): Record<string, string> {
  return { ...(token && { Authorization: `Bearer ${token}` }), ...(tenant && { 'X-Scope-OrgID': tenant }) };
}

/** changeIdentity stores the credentials and reloads the UI. */
export function changeIdentity(next: Identity) {
  store(key, next);
  location.reload();
}

function reloadIfChanged() {
  if (JSON.stringify(read()) === JSON.stringify(identity)) return;
  document.body.hidden = true;
  location.reload();
}

addEventListener('storage', reloadIfChanged); // Another tab signed in or out.
addEventListener('pageshow', reloadIfChanged); // The back button restored this page from the browser's cache.

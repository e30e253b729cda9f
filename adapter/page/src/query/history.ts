import { store, stored } from '../settings';

const key = 'herringbone.history';
const ownerKey = 'herringbone.history.owner';
const most = 100;

/** The history is unavailable until the server has reported the tenant. */
let owner: string | undefined;
const isOurs = () => stored(ownerKey, '') === owner;

/** claimHistory discards the history unless it belongs to the same owner. */
export function claimHistory(by: string) {
  owner = by;
  if (isOurs()) return;
  clearHistory();
  store(ownerKey, by);
}

export const clearHistory = () => store(key, []);

/** history returns the queries that were run in this browser, newest first. */
export const history = () => (isOurs() ? stored<string[]>(key, []) : []);

/** remember adds a query at the top. If it is already there, it moves only if moveUp is set. */
export function remember(expr: string, moveUp = true) {
  if (expr.trim() === '' || !isOurs() || (!moveUp && history().includes(expr))) return;
  store(key, [expr, ...history().filter((e) => e !== expr)].slice(0, most));
}

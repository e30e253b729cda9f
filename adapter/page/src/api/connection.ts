import { useSyncExternalStore } from 'react';
import { type Dependency, describeOutage } from './outage';

/** Connection says why the node cannot be used, if so; restored grows each time it can be again. */
export interface Connection {
  lost?: string;
  restored: number;
}

const pollEvery = 2000;

let state: Connection = { restored: 0 };
const listeners = new Set<() => void>();

function set(next: Connection) {
  state = next;
  listeners.forEach((tell) => tell());
}

export const noConnection = 'Cannot connect to the server.';

const phases: Record<string, string> = { opening: 'starting', replaying: 'replaying the WAL', stopping: 'shutting down' };

/** Report is the body of a failed readiness check. */
interface Report {
  status: string;
  waits_for?: string;
  done_bytes: number;
  total_bytes: number;
  unavailable?: Dependency[];
}

/** unreadiness asks the node whether it answers queries; undefined if it does. */
export async function unreadiness(): Promise<string | undefined> {
  try {
    const answer = await fetch('-/ready?for=queries', { cache: 'no-store' });
    if (answer.ok) return undefined;
    const { status, waits_for, done_bytes, total_bytes, unavailable } = (await answer.json()) as Report;
    if (status === 'replaying' && total_bytes > 0 && !waits_for) return `The server is replaying the WAL (${Math.floor((100 * done_bytes) / total_bytes)}%).`;
    if (waits_for) return describeOutage(unavailable) ?? `The server cannot run queries: ${waits_for}.`;
    return `The server is ${phases[status] ?? 'not ready'}.`;
  } catch {
    return noConnection; // Nobody answered, or a proxy in its place.
  }
}

/** connectionLost is called when the node did not answer a request. */
export function connectionLost(why: string) {
  if (state.lost) return;
  set({ ...state, lost: why });
  const poll = async () => {
    const lost = await unreadiness();
    if (!lost) return set({ restored: state.restored + 1 });
    if (lost !== state.lost) set({ ...state, lost });
    setTimeout(poll, pollEvery);
  };
  setTimeout(poll, pollEvery);
}

/** reconnected ends when the node can be used again. */
export function reconnected(): Promise<void> {
  const { restored } = state;
  return new Promise((resolve) => {
    const look = () => {
      if (state.restored === restored) return;
      listeners.delete(look);
      resolve();
    };
    listeners.add(look);
  });
}

export function useConnection(): Connection {
  return useSyncExternalStore(
    (tell) => {
      listeners.add(tell);
      return () => listeners.delete(tell);
    },
    () => state,
  );
}
